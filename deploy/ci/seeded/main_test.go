//go:build e2e

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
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
	t.Run("orders", func(t *testing.T) { requireOneOrder(t, overlay) })
}

// requireOneOrder fails if a line of testdata/orders differs between two runs with one seed, or is the same for all seeds.
func requireOneOrder(t *testing.T, overlay string) {
	binary := build(t, overlay, "./testdata/orders")
	ordersOf := func(env ...string) map[string]string {
		cmd := exec.CommandContext(t.Context(), binary, "-test.cpu=1", "-test.timeout=1m")
		cmd.Env = append(cmd.Environ(), env...)
		out, err := cmd.CombinedOutput()
		orders := map[string]string{}
		for line := range strings.Lines(string(out)) {
			if name, order, ok := strings.Cut(line, ": "); ok {
				orders[name] = order
			}
		}
		if err != nil || len(orders) == 0 {
			t.Fatalf("%s: want success and orders: %v\n%s", env, err, out)
		}
		return orders
	}
	// Maps have another hash function on a processor without AES.
	for _, debug := range []string{"GODEBUG=", "GODEBUG=cpu.aes=off"} {
		var runs []map[string]string
		for _, seed := range []string{"1", "2", "3", "4"} {
			env := []string{debug, proctest.SeedVariable + "=" + seed}
			first, second := ordersOf(env...), ordersOf(env...)
			for name := range first {
				if first[name] != second[name] {
					t.Errorf("%s: two different orders of %s", env, name)
				}
			}
			runs = append(runs, first)
		}
		for name, order := range runs[0] {
			if !slices.ContainsFunc(runs, func(run map[string]string) bool { return run[name] != order }) {
				t.Errorf("%s: all seeds give one order of %s", debug, name)
			}
		}
	}
}

// build returns the path of the test binary of the package in dir.
func build(t *testing.T, overlay, dir string) string {
	binary := filepath.Join(t.TempDir(), "seeded.test")
	cmd := exec.CommandContext(t.Context(), "go", "test", "-c", "-tags=e2e", "-vet=off", "-overlay", overlay, "-o", binary, dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return binary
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

// unseededPart matches what a seed does not fix: the path of a run directory, and the size of a snapshot. That has the compressed
// configuration, with sealed passwords.
var unseededPart = regexp.MustCompile(`gulm-test-\d+/\w+-\d+(\.link/\w+-\d+)?| (size|size-in-bytes|read-bytes|bytes)=\d+`)

func requireOneRun(t *testing.T, overlay, pkg, test string) {
	dir := filepath.Join("../../..", pkg)
	binary := build(t, overlay, dir)
	logOf := func(seed string) string {
		var log strings.Builder
		cmd := exec.CommandContext(t.Context(), binary, "-test.cpu=1", "-test.parallel=1", "-test.run=^"+test+"$", "-schedules=1", "-simlog")
		cmd.Dir = dir
		cmd.Env, cmd.Stderr = append(cmd.Environ(), proctest.SeedVariable+"="+seed), &log
		if out, err := cmd.Output(); err != nil || !strings.Contains(log.String(), "msg=fault") {
			t.Fatalf("seed %s: want success and a log with faults: %v\n%s", seed, err, out)
		}
		return unseededPart.ReplaceAllString(log.String(), "")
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
