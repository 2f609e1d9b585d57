//go:build e2e

package soak

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
)

// played returns the faults of a run whose time is over after so many.
func played(t *testing.T, seed uint64, faults int) (names, steps []string) {
	t.Helper()
	d := newDeck(rand.New(rand.NewPCG(seed, 0)), kinds, func(kind) bool { return true })
	err := (&soak{out: io.Discard}).play(d, func() bool { return len(steps) >= faults }, func(outer step) error {
		for _, p := range append([]step{outer}, outer.during...) {
			names, steps = append(names, p.kind.name), append(steps, fmt.Sprint(p, p.seed))
		}
		if (len(outer.during) > 0) != (outer.kind.name == snapshotKind) || slices.ContainsFunc(outer.during, func(p step) bool { return p.kind.scope != onNode && p.kind.scope != onMachine }) {
			t.Errorf("planned %v", outer)
		}
		return nil
	})
	wantError(t, "play", err, "")
	return names, steps
}

func TestPlay_ShortRunHasEachKindTwice(t *testing.T) {
	names, _ := played(t, 1, 0)
	if len(names) != 2*len(kinds) || len(slices.Compact(slices.Sorted(slices.Values(names)))) != len(kinds) {
		t.Errorf("injected %v", names)
	}
}

func TestPlay_SeedFixesTheOrderAndTimeOnlyTheLength(t *testing.T) {
	names, short := played(t, 1, 3*len(kinds))
	_, long := played(t, 1, 5*len(kinds))
	if len(short) < 3*len(kinds) || len(short) >= 4*len(kinds) || len(long) < 5*len(kinds) || !slices.Equal(short, long[:len(short)]) {
		t.Errorf("a short run has %v, a long one %v", short, long)
	}
	if other, _ := played(t, 2, 3*len(kinds)); slices.Equal(names[:5], other[:5]) {
		t.Errorf("two seeds begin with %v", names[:5])
	}
}

func TestRound_KeepsQuorumOnCombinedMachines(t *testing.T) {
	for _, combined := range []bool{false, true} {
		d := &deck{rand: rand.New(rand.NewPCG(1, 0)), all: kinds, combined: combined}
		for _, p := range d.round() {
			if p.kind.name == snapshotKind && slices.ContainsFunc(p.during, func(p step) bool { return p.kind.scope == onMachine }) == combined {
				t.Errorf("combined %v: planned %v", combined, p)
			}
		}
	}
}

func TestCheckOccurred_NamesKindsWithoutEffect(t *testing.T) {
	for result, want := range map[error]string{nil: "", errMissed: "did not occur twice: second, third"} {
		synctest.Test(t, func(t *testing.T) {
			s := &soak{out: io.Discard}
			s.kinds = []kind{
				{name: "first", inject: func(*fault) error { return nil }},
				{name: "second", inject: func(*fault) error { return result }},
				{name: "third", inject: func(*fault) error { return result }},
			}
			wantError(t, "faults", s.disturbApps(t.Context(), func() bool { return true }), "")
			wantError(t, "check", s.checkOccurred(), want)
		})
	}
}

func TestWorker_SourceDependsOnSeedAndActor(t *testing.T) {
	draw := func(seed uint64, name, actor string) uint64 {
		return (&worker{name: name, seed: seed}).source(actor).Uint64()
	}
	first := draw(1, "n1-client.1", "a")
	others := []uint64{draw(2, "n1-client.1", "a"), draw(1, "n2-client.1", "a"), draw(1, "n1-client.1", "b")}
	if again := draw(1, "n1-client.1", "a"); again != first || slices.Contains(others, first) {
		t.Errorf("drew %d, then %d; others drew %v", first, again, others)
	}
}
