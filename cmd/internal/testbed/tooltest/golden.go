package tooltest

import (
	"bytes"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/goldentest"
)

// folder is that of the test, which may change to another one.
var folder, _ = filepath.Abs(".")

// Result is the result of one command line.
type Result struct {
	// Args is the command line.
	Args []string
	// Code is the exit code.
	Code int
	// Stdout and Stderr are the two outputs.
	Stdout, Stderr string
}

// Run calls a command's Main with stdin as its input. Its lines are folded as on a terminal.
func Run(main func([]string, io.Reader, io.Writer, io.Writer) int, stdin string, args ...string) Result {
	var stdout, stderr bytes.Buffer
	code := main(args, strings.NewReader(stdin), tool.Page{Writer: &stdout}, tool.Page{Writer: &stderr})
	return Result{args, code, stdout.String(), stderr.String()}
}

// Stable replaces the addresses of servers, which differ from run to run, by words of
// the same width.
func (c *Cluster) Stable(text string) string {
	for _, s := range c.Servers {
		port := s.Address[strings.LastIndex(s.Address, ":")+1:]
		word := "P" + s.Name
		text = strings.ReplaceAll(text, s.Address, strings.TrimSuffix(s.Address, port)+word+strings.Repeat("_", max(0, len(port)-len(word))))
	}
	return text
}

// Golden compares text with testdata/NAME, or rewrites that file with -update.
func Golden(t testing.TB, name, text string) {
	t.Helper()
	goldentest.Check(t, filepath.Join(folder, "testdata", name), text)
}
