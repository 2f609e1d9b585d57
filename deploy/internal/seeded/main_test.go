//go:build e2e

package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestSeeded_OneSeedGivesOneRun(t *testing.T) {
	proctest.Long(t)
	overlay, err := writeOverlay()
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(t.TempDir(), "simulator")
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", binary, "../../../server/gulmtest")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	logOf := func(seed string) string {
		var log strings.Builder
		cmd := exec.CommandContext(t.Context(), binary, "-test.cpu=1", "-test.parallel=1", "-test.run=^TestSimulation$", "-schedules=1", "-simlog")
		cmd.Env, cmd.Stderr = append(cmd.Environ(), proctest.SeedVariable+"="+seed), &log
		if out, err := cmd.Output(); err != nil || !strings.Contains(log.String(), "msg=fault") {
			t.Fatalf("seed %s: want success and a log with faults: %v\n%s", seed, err, out)
		}
		return log.String()
	}
	previous := ""
	for _, seed := range []string{"1", "2", "3"} {
		first := logOf(seed)
		if first == previous {
			t.Errorf("seed %s gives the log of the seed before", seed)
		}
		if logOf(seed) != first {
			t.Errorf("seed %s gives two different logs", seed)
		}
		previous = first
	}
}
