package ci

import (
	"os/exec"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestPython_CoherenceChecker(t *testing.T) {
	proctest.Long(t)
	python := proctest.Need(t, "/usr/bin/python3")
	if out, err := exec.Command(python, "-B", "kernel/coherence/test_compare.py").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestCoherence_WrappersFitTheCode(t *testing.T) {
	proctest.Long(t)
	bash := proctest.Need(t, "bash")
	run := func(command string) (string, error) {
		const load = `dir=$0; . deploy/ci/steps.sh; . deploy/ci/kernel/stories-coherence.sh; `
		cmd := exec.Command(bash, "-ec", load+command, t.TempDir())
		cmd.Dir = "../.."
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := run("build_traced_server; build_stale_daemon"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	if out, err := run("build_wrapped lock_gulmd server/internal/state State gone trace.go.in"); err == nil || !strings.Contains(out, "no method State.gone") {
		t.Errorf("a missing method gives %v\n%s", err, out)
	}
}
