package byterange

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state/reason"
)

var operations = flag.Int("operations", proctest.Size(4500, 30_000), "random operations of TestTwin")

// engine is what a table and its naive twin have in common.
type engine interface {
	Lock(*Step, Request) Reply
	Unlock(at *Step, o Owner, f File, start, end uint64) reason.Reason
	Test(o Owner, f File, s Span, page Page) ([]RangeState, bool)
	Cancel(at *Step, session uint64, ids ...uint64) int
	CloseFile(*Step, Owner, File)
	CloseOwner(*Step, Owner, func(File) bool)
	Close(*Step, uint64, func(File) bool)
	Retain(at *Step, session uint64, entry uint32, match func(File) bool) int
	Release(at *Step, entries []uint32, match func(File) bool) int
	EndTurns(*Step, Owner)
}

// world is how much there is to choose from.
type world struct{ sessions, owners, files, offsets int }

// operation is one call, as it is chosen; limit serves as any small number.
type operation struct {
	name  string
	req   Request
	limit int
	room  int
}

var weights = []struct {
	name  string
	share int
}{
	{"lock", 480},
	{"unlock", 260},
	{"test", 40},
	{"cancel", 40},
	{"close file", 12},
	{"close owner", 8},
	{"close", 3},
	{"retain", 5},
	{"release", 12},
	{"end turns", 4},
	{"clone", 3},
	{"restore", 5},
}

func choose(pick func(int) int, w world) operation {
	total := 0
	for _, o := range weights {
		total += o.share
	}
	o := operation{limit: pick(4), room: -1}
	n := pick(total)
	for _, weight := range weights {
		if n < weight.share {
			o.name = weight.name
			break
		}
		n -= weight.share
	}

	start := uint64(pick(w.offsets))
	o.req = Request{
		Owner: Owner{Session: uint64(pick(w.sessions) + 1), Number: uint64(pick(w.owners))},
		File:  File{Lockspace: 1, Name: []byte{byte('a' + pick(w.files))}, Flock: pick(12) == 0},
		Span:  Span{start, start + uint64(pick(5)), Kind(pick(2))},
		Wait:  pick(3) > 0, ID: uint64(pick(60)), Fair: pick(2) == 0, Timeout: uint32(pick(3)), NoVictim: pick(4) == 0,
	}
	switch pick(60) {
	case 0, 1, 2, 3:
		o.req.End = Max
	case 4:
		o.room = pick(3)
	case 5:
		o.req.Start, o.req.End = o.req.End+1, o.req.Start
	case 6:
		o.req.Start, o.req.End = Max-uint64(pick(2)), Max
	}
	return o
}

// answer is all that an operation says.
type answer struct {
	Reply     Reply
	Conflicts []RangeState
	More      bool
	Count     int
	Step      Step
}

func (o operation) apply(e engine, at Step) (a answer) {
	match := func(f File) bool { return o.limit == 0 || int(f.Name[0])%2 == o.limit%2 }
	at.Room = o.room
	req := o.req
	switch o.name {
	case "lock":
		a.Reply = e.Lock(&at, req)
	case "unlock":
		a.Reply.Reason = e.Unlock(&at, req.Owner, req.File, req.Start, req.End)
	case "test":
		a.Conflicts, a.More = e.Test(req.Owner, req.File, req.Span, Page{After: Position{req.Start * (req.ID % 2), at.Token / 2 * (req.ID % 2)}, Skip: int(req.ID) % 3, Limit: o.limit})
	case "cancel":
		a.Count = e.Cancel(&at, req.Owner.Session, req.ID, req.ID+1, req.ID)
	case "close file":
		e.CloseFile(&at, req.Owner, req.File)
	case "close owner":
		e.CloseOwner(&at, req.Owner, match)
	case "close":
		e.Close(&at, req.Owner.Session, match)
	case "retain":
		a.Count = e.Retain(&at, req.Owner.Session, uint32(1+o.limit), match)
	case "release":
		a.Count = e.Release(&at, []uint32{uint32(1 + o.limit), uint32(1 + int(req.ID)%4)}, match)
	case "end turns":
		e.EndTurns(&at, req.Owner)
	}
	a.Step = at
	return a
}

// imageOf returns all files of a table, in the order of their names.
func imageOf(t *Table) []FileState {
	var all []FileState
	for f := range t.Walk() {
		c := FileState{f.File, slices.Clone(f.Ranges), slices.Clone(f.Waits)}
		c.Name = slices.Clone(f.Name)
		for i := range c.Waits {
			c.Waits[i].Wait = 0
		}
		if len(c.Ranges) == 0 {
			c.Ranges = nil
		}
		if len(c.Waits) == 0 {
			c.Waits = nil
		}
		all = append(all, c)
	}
	sortFiles(all)
	return all
}

func restore(files []FileState, token uint64) (*Table, error) {
	var r Restore
	for i := range files {
		if err := r.Add(&files[len(files)-1-i]); err != nil {
			return nil, err
		}
	}
	return r.Finish(token)
}

// twins runs three engines side by side: the naive one, the real one which is cloned and
// restored on the way, and a real one which is not.
type twins struct {
	real, plain *Table
	naive       *naive
	at          Step
	seen        map[string]int

	clone      *Table
	cloneImage []FileState
	cloneToken uint64
}

func newTwins() *twins {
	return &twins{real: &Table{}, plain: &Table{}, naive: &naive{}, seen: map[string]int{}}
}

func (w *twins) do(o operation) error {
	w.at.Index++
	w.at.Stamp += 10
	switch o.name {
	case "clone":
		w.clone, w.cloneImage, w.cloneToken = w.real.Clone(), w.naive.image(), w.at.Token
	case "restore":
		again, err := restore(imageOf(w.real), w.at.Token)
		if err != nil {
			return fmt.Errorf("the snapshot was refused: %w", err)
		}
		w.real = again
	}

	want := o.apply(w.naive, w.at)
	for _, table := range []*Table{w.real, w.plain} {
		if got := o.apply(table, w.at); !reflect.DeepEqual(got, want) {
			return fmt.Errorf("%+v: %s", o, cmp.Diff(want, got))
		}
	}
	w.at.Token = want.Step.Token
	w.seen[fmt.Sprint(o.name, " ", want.Reply.Outcome, " ", want.Reply.Reason)]++
	w.seen["grants"] += len(want.Step.Grants)
	return w.breakDeadlock()
}

// breakDeadlock does what the server does after a grant has closed a circle. It checks, now and
// then also if that cannot be, that requests are stuck only then.
func (w *twins) breakDeadlock() error {
	risk := w.at.Index%32 == 0
	for range w.plain.AtRisk() {
		risk = true
	}
	if !risk {
		return nil
	}
	for i := w.naive.stuck(); i >= 0; i = w.naive.stuck() {
		var victim *WaitState
		for r := range w.plain.AtRisk() {
			state := w.plain.Request(r)
			n := w.naive.waits[w.naive.find(state.Owner.Session, state.ID)]
			if w.naive.leadsTo(&n, state.Owner, map[Owner]bool{}) {
				victim = &state
			}
		}
		if victim == nil {
			return fmt.Errorf("%+v is stuck, and no request is at risk", w.naive.waits[i])
		}
		w.seen["closed by a grant"]++
		o := operation{name: "cancel", room: -1, req: Request{Owner: victim.Owner, ID: victim.ID}}
		if err := w.do(o); err != nil {
			return err
		}
	}
	return nil
}

// compare compares everything that can be seen.
func (w *twins) compare() error {
	want := w.naive.image()
	for _, table := range []*Table{w.real, w.plain} {
		if err := table.Check(w.at.Token); err != nil {
			return err
		}
		if got := imageOf(table); !reflect.DeepEqual(got, want) {
			return fmt.Errorf("%s", cmp.Diff(want, got))
		}
	}
	for _, f := range want {
		for _, wait := range f.Waits {
			if wait.Turn {
				w.seen["turn"]++
			}
		}
	}
	if w.real.Digest() != w.plain.Digest() {
		return fmt.Errorf("digests differ")
	}
	if w.clone == nil {
		return nil
	}
	if got := imageOf(w.clone); !reflect.DeepEqual(got, w.cloneImage) {
		return fmt.Errorf("the clone changed: %s", cmp.Diff(w.cloneImage, got))
	}
	return w.clone.Check(w.cloneToken)
}

// TestTwin runs random operations; -operations says how many.
func TestTwin(t *testing.T) {
	seed := proctest.FirstSeed(t, 5)
	t.Logf("seed %d", seed)
	for i, c := range []struct {
		name  string
		world world
	}{
		{"crowded", world{sessions: 2, owners: 2, files: 1, offsets: 8}},
		{"ordinary", world{sessions: 3, owners: 2, files: 3, offsets: 20}},
		{"wide", world{sessions: 6, owners: 4, files: 4, offsets: 30}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(seed, uint64(i)))
			w := newTwins()
			for step := range *operations / 3 {
				err := w.do(choose(rng.IntN, c.world))
				if err == nil && step%16 == 0 {
					err = w.compare()
				}
				if err != nil {
					t.Fatalf("step %d: %v", step, err)
				}
			}
			t.Log(w.seen)
			for _, must := range []string{"lock 2 ", "lock 0 DEADLOCK", "lock 0 MAX_LOCKS", "unlock 0 MAX_LOCKS", "grants", "turn", "closed by a grant"} {
				if proctest.FixedSeeds() && proctest.Full() && w.seen[must] == 0 {
					t.Errorf("%q never happened", must)
				}
			}
		})
	}
}

// FuzzTwin turns bytes into operations.
func FuzzTwin(f *testing.F) {
	f.Add([]byte("0000000000000000001000000000000000000000000000000000000"))
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, 64*len(data)) // a few bytes are an operation, after which the whole state is checked
		data = data[:min(len(data), 3000)]
		pick := func(n int) int {
			value := 0
			for size := 1; size < n && len(data) > 0; size <<= 8 {
				value = value<<8 | int(data[0])
				data = data[1:]
			}
			return value % n
		}
		w := newTwins()
		for len(data) > 0 {
			err := w.do(choose(pick, world{sessions: 2, owners: 2, files: 1, offsets: 8}))
			if err == nil {
				err = w.compare()
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}
