//go:build e2e

package client_test

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// Programs that were built with 0.2.0 depend on the servers alone for the order of their results.
func TestReset_ClientOfRelease(t *testing.T) {
	proctest.Long(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	own, err := filepath.Glob("*.go")
	must(err)
	released, err := filepath.Glob(filepath.Join(proctest.Releases(t, "..")[1].Source(t, t.TempDir()), "client", "*.go"))
	must(err)
	replace := map[string]string{}
	for _, name := range own {
		replace[name] = ""
	}
	delete(replace, "reset_test.go")
	for _, path := range released {
		if !strings.HasSuffix(path, "_test.go") {
			replace[filepath.Base(path)] = path
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	must(err)
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	must(os.WriteFile(overlay, text, 0o600))

	out, err := exec.CommandContext(t.Context(), "go", "test", "-tags=e2e", "-vet=off", "-count=1", "-v", "-overlay="+overlay, "-run=^TestReset$", ".").CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("--- PASS: TestReset ")) {
		t.Errorf("%v\n%s", err, out)
	}
}
