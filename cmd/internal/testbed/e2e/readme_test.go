//go:build e2e

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/text"
)

// page is a document with code that readers copy.
type page string

func readPage(t *testing.T, name string) page {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return page(text)
}

// code returns the first block in this language below a heading or another text.
func (p page) code(t *testing.T, below, language string) string {
	t.Helper()
	_, rest, _ := strings.Cut(string(p), below)
	_, rest, _ = strings.Cut(rest, "\n```"+language+"\n")
	block, _, found := strings.Cut(rest, "\n```\n")
	if !found {
		t.Fatalf("no block of code below %q", below)
	}
	return block + "\n"
}

// freshClone copies the sources to a directory lock_gulmd.
func freshClone(t *testing.T) string {
	t.Helper()
	clone := filepath.Join(t.TempDir(), "lock_gulmd")
	if err := errors.Join(listSources(), os.Mkdir(clone, 0o700)); err != nil {
		t.Fatal(err)
	}
	paste(t, root, "cp -R go.mod go.sum ccs client cmd fence proto server "+text.ShellWord(clone))
	return clone
}

// paste runs commands in a directory, and returns their output.
func paste(t *testing.T, dir, commands string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", commands)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOPROXY=off", "GOSUMDB=off") // all that it needs is in the module cache
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", commands, err, out)
	}
	return string(out)
}

// TestReadme runs the README's commands and its program of fewer than ten lines, as they are, in a copy of the sources.
func TestReadme(t *testing.T) {
	proctest.Long(t)
	readme, clone := readPage(t, "README.md"), freshClone(t)
	expect := func(output, want string) {
		t.Helper()
		if !strings.Contains(output, want) {
			t.Errorf("no %q in:\n%s", want, output)
		}
	}
	runProgram := func(program string) string {
		dir, err := os.MkdirTemp(filepath.Dir(clone), "program")
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o600)); err != nil {
			t.Fatal(err)
		}
		return paste(t, dir, readme.code(t, "\nThe module has no public address yet.", ""))
	}

	const start = "In a clone of this repository:"
	demo := paste(t, clone, readme.code(t, start, ""))
	expect(demo, " 0 unprotected")
	// Times, tokens and line breaks vary.
	varying := regexp.MustCompile(`(\s|\b\d[\d.]*)+`)
	for line := range strings.Lines(strings.ReplaceAll(readme.code(t, start, "text"), "...\n", "")) {
		expect(varying.ReplaceAllString(demo, " "), varying.ReplaceAllString(line, " "))
	}

	expect(paste(t, clone, readme.code(t, "\n## Run a job on one machine only\n", "")), "backup with token 1\n")
	program := readme.code(t, "\n## Locks from your program\n", "go")
	if lines := strings.Count(strings.ReplaceAll(program, "\n\n", "\n"), "\n"); lines >= 10 {
		t.Errorf("the program has %d lines", lines)
	}
	expect(runProgram(program), "backup with token 1\n")
}
