//go:build e2e

package agenttest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// writerBinary is the name under which the test binary is the application of a machine.
const writerBinary = "writer"

// binDir has the binaries of this source tree once buildBinaries has run.
var binDir string

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == writerBinary {
		fmt.Fprintln(os.Stderr, writeForever())
		os.Exit(1)
	}
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	// One test for each agent. They wait most of the time.
	if err := flag.Set("test.parallel", "6"); err != nil {
		return 0, err
	}
	if binDir, err = os.MkdirTemp("", "lock_gulmd-agenttest-"); err != nil {
		return 0, err
	}
	defer func() { _ = os.RemoveAll(binDir) }()
	return m.Run(), nil
}

// buildBinaries is not called by TestMain, so that -short, which skips all tests, builds nothing.
var buildBinaries = sync.OnceValue(func() error {
	cmd := exec.Command("go", "build", "-C", "../../../..", "-buildvcs=false", "-o", binDir+"/", "./cmd/lock_gulmd", "./cmd/gulm_noded", "./cmd/gulm_tool")
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w\n%s", cmd.Args, err, text)
	}
	return nil
})

// writeForever is the worst application: like I/O that is already queued, it never checks whether its lock is still valid.
func writeForever() error {
	for ; ; time.Sleep(100 * time.Millisecond) {
		if _, err := os.Stdout.WriteString(victimWrite); err != nil {
			return err
		}
	}
}
