package lock

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/statetest"
)

var operations = flag.Int("operations", proctest.Size(20_000, 200_000), "random operations for TestTwin_bulk")

// twins runs three engines side by side: the naive one, a table that is restored from snapshots
// on the way, and one that is not.
type twins struct {
	chooser
	restored, plain *Table
	naive           *naive
	step            uint64

	clone      *Table
	cloneImage snapshot
	cloneSum   uint64
}

// newTwins returns empty engines, with sessions in one lockspace.
func newTwins(size world, pick func(int) int) (*twins, error) {
	w := &twins{restored: newTable(), plain: newTable(), naive: newNaive()}
	w.plain.crowdSize = 3 // the restored table walks its queues
	w.chooser = chooser{world: size, pick: pick, t: w.plain}
	for s := range Session(size.sessions) {
		if err := w.do(op{"open", s + 1, func(e engine) Reply {
			e.Open(s+1, nodeIDOf(s+1, 1))
			return e.Join(s+1, JoinRequest{Name: []byte("gfs"), KeepValues: size.values})
		}}); err != nil {
			return nil, err
		}
	}
	return w, nil
}

// do applies an operation to all engines and compares what they say.
func (w *twins) do(o op) error {
	w.step++
	want, wantEvents := o.apply(w.naive, w.step)
	for _, t := range []*Table{w.plain, w.restored} {
		got, events := o.apply(t, w.step)
		if !sameReply(got, want) || !sameEvents(events, wantEvents) {
			return fmt.Errorf("step %d %v: restored %v: got %+v %+v\nwant %+v %+v", w.step, o, t == w.restored, got, events, want, wantEvents)
		}
	}
	return nil
}

// compare compares all that can be seen, restores one table, and makes a clone now and then.
func (w *twins) compare() error {
	want := w.naive.snapshot()
	if got := snapshotOf(w.plain); !reflect.DeepEqual(got, want) {
		return fmt.Errorf("step %d: %s", w.step, diff(want, got))
	}
	if err := deepCheck(w.plain); err != nil {
		return fmt.Errorf("step %d: %w", w.step, err)
	}
	again, err := restored(w.restored)
	if err != nil {
		return fmt.Errorf("step %d: %w", w.step, err)
	}
	w.restored = again
	if w.restored.Digest() != w.plain.Digest() {
		return fmt.Errorf("step %d: the table that was restored has another digest", w.step)
	}
	for s := range w.naive.sessions {
		for _, seen := range []uint64{0, w.step - min(w.step, 10)} {
			if got, want := w.plain.Changed(s, seen, nil), w.naive.Changed(s, seen); !sameEvents(got, want) {
				return fmt.Errorf("step %d: session %d since %d: %s", w.step, s, seen, cmp.Diff(want, got))
			}
		}
	}

	if w.clone != nil {
		if got := snapshotOf(w.clone); w.clone.Digest() != w.cloneSum || !reflect.DeepEqual(got, w.cloneImage) {
			return fmt.Errorf("step %d: the clone changed: %s", w.step, diff(w.cloneImage, got))
		}
	}
	if w.clone == nil || w.step%7 == 0 {
		entries := w.plain.retained.Clone()
		w.clone = w.plain.Clone(&entries)
		w.cloneImage = want
		w.cloneSum = w.plain.Digest()
	}
	return nil
}

func diff(want, got snapshot) string {
	return cmp.Diff(want, got, cmp.AllowUnexported(snapshot{}, retained.Table{}))
}

// TestTwin lets rapid look for a short sequence that tells the engines apart.
func TestTwin(t *testing.T) {
	statetest.CheckProperty(t, proctest.FirstSeed(t, 1), proctest.Size(15, 100), func(t *rapid.T) {
		pick := func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "n") }
		w, err := newTwins([]world{crowded, ordinary, unruly}[pick(3)], pick)
		for range 60 {
			if err != nil {
				t.Fatal(err)
			}
			o := w.choose()
			t.Log(o)
			if err = w.do(o); err == nil {
				err = w.compare()
			}
		}
	})
}

// TestTwin_bulk runs many operations; -operations says how many.
func TestTwin_bulk(t *testing.T) {
	seed := proctest.FirstSeed(t, 7)
	t.Logf("seed %d", seed)
	total := *operations
	for _, c := range []struct {
		name  string
		size  world
		part  float64
		every int // operations between two comparisons, more in a long run
	}{{"crowded", crowded, 0.4, 16}, {"unruly", unruly, 0.1, 16}, {"ordinary", ordinary, 0.4, 32}, {"wide", wide, 0.1, 2000}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			w, err := newTwins(c.size, rand.New(rand.NewPCG(seed, uint64(c.size.names))).IntN)
			seen := map[string]int{}
			var last op
			count := int(float64(total) * c.part)
			for i := range count {
				if err == nil {
					last = w.choose()
					err = w.do(last)
				}
				if err == nil && i%max(c.every, count/4000) == 0 {
					err = w.compare()
					w.tally(seen)
				}
				if err != nil {
					t.Fatalf("%v: %v", last, err)
				}
			}

			t.Log(seen)
			for _, what := range []string{"converting", "waiting", "ended", "values", "retained", "watched", "orphans", "incompatible holders"} {
				if proctest.FixedSeeds() && total >= 50_000 && seen[what] == 0 && (c.size == crowded || c.size == ordinary) {
					t.Errorf("there was never any of: %s", what)
				}
			}
		})
	}
}

// TestTwin_levels raises the level on the way. The runs are short, since kept blocks are soon all written.
func TestTwin_levels(t *testing.T) {
	lost := 0
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < uint64(*operations/1000); seed++ {
		size := world{sessions: 5, ids: 10, names: 2 + int(seed%4)*8, values: true}
		w, err := newTwins(size, rand.New(rand.NewPCG(8, seed)).IntN)
		for i := 0; i < 400 && err == nil; i++ {
			o := w.choose()
			if level := map[int]uint32{40: 2, 120: 3}[i]; level != 0 {
				o = op{"level", level, func(e engine) Reply { e.RaiseLevel(level); return Reply{} }}
			}
			if err = w.do(o); err == nil && i%20 == 0 {
				err = w.compare()
			}
		}
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		lost += len(w.plain.Space(1).LostNames)
	}
	if proctest.FixedSeeds() && lost == 0 {
		t.Error("no first write was lost")
	}
}

// tally remembers how much there was of what at once.
func (w *twins) tally(seen map[string]int) {
	note := func(what string, n int) { seen[what] = max(seen[what], n) }
	n := w.plain.Counts()
	note("locks", n.Locks)
	note("converting", n.Converting)
	note("waiting", n.Waiting)
	note("ranges", n.Ranges.Ranges)
	note("ended", w.plain.unacknowledged)
	note("values", w.plain.values.Used())
	note("watched", w.plain.Watched())
	for i := range w.plain.kept {
		k := &w.plain.kept[i]
		note("retained", k.locks.count)
		if w.plain.retained.Get(k.entry).Until == retained.Adoption {
			note("orphans", k.locks.count)
		}
	}
	for slot := uint32(1); slot < w.plain.resources.End(); slot++ {
		if w.plain.resources.Get(slot).strong&incompatible != 0 {
			note("incompatible holders", 1)
		}
	}
}
