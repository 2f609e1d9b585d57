//go:build e2e

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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
	t.Run("node daemons", func(t *testing.T) { requireOneRun(t, overlay, "cmd/internal/noded", "TestSimulation_anySteps") })
	t.Run("maps", func(t *testing.T) { requireSmallMap(t, overlay) })
}

// refilledMap fills and empties a map of pointers, as raft does with its confirmations.
const refilledMap = `package refilled

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

var m = map[*int]bool{}

func Test(t *testing.T) {
	synctest.Test(t, func(*testing.T) {
		for range 100_000 {
			time.Sleep(time.Millisecond) // the seed of a map depends on the time
			for range 40 {
				m[new(int)] = true
			}
			for key := range maps.Keys(m) { // a plain loop would be compiled to clear(m)
				delete(m, key)
			}
		}
	})
}
`

// requireSmallMap fails if a map keeps growing, which ends the program.
func requireSmallMap(t *testing.T, overlay string) {
	source := filepath.Join(t.TempDir(), "refilled_test.go")
	if err := os.WriteFile(source, []byte(refilledMap), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-timeout=1m", "-overlay", overlay, source).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// temporaryPart matches what differs between runs in the path of a run directory.
var temporaryPart = regexp.MustCompile(`gulm-test-\d+/\w+-\d+`)

func requireOneRun(t *testing.T, overlay, pkg, test string) {
	binary, dir := filepath.Join(t.TempDir(), "simulator"), filepath.Join("../../..", pkg)
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-tags=e2e", "-vet=off", "-overlay", overlay, "-o", binary, dir)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	logOf := func(seed string) string {
		var log strings.Builder
		cmd := exec.CommandContext(t.Context(), binary, "-test.cpu=1", "-test.parallel=1", "-test.run=^"+test+"$", "-schedules=1", "-simlog")
		cmd.Dir = dir
		cmd.Env, cmd.Stderr = append(cmd.Environ(), proctest.SeedVariable+"="+seed), &log
		if out, err := cmd.Output(); err != nil || !strings.Contains(log.String(), "msg=fault") {
			t.Fatalf("seed %s: want success and a log with faults: %v\n%s", seed, err, out)
		}
		return temporaryPart.ReplaceAllString(log.String(), "")
	}
	previous := ""
	for _, seed := range []string{"1", "2", "3", "4", "5", "6", "7", "8"} {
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
