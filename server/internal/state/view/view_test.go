package view

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// world plays members that do what they are told, in any order and late, and watches what a file system
// relies on.
type world struct {
	Table
	// nodes are by number from 1.
	nodes [5]node
	// orphans are the journals that no member has replayed yet, by node and view in which it joined, with the
	// first view without that member.
	orphans map[[2]uint64]uint64
	counts  map[string]int
}

type node struct {
	session uint64
	// member: the node takes part; runs: it uses the lockspace, with the members in list.
	member, runs bool
	// leaving: it does not start again. expired: it goes on until it is fenced.
	leaving, expired bool
	joined, started  uint64
	list             []Member
	events           []Event
}

func (w *world) id(n int) member.NodeID {
	return member.NodeID{Node: fmt.Sprint("n", n), Incarnation: w.nodes[n].session}
}

// deliver passes new events to the nodes, and checks what follows from the table alone.
func (w *world) deliver() error {
	for _, e := range w.TakeEvents() {
		if e.Phase == Ready {
			clear(w.orphans) // the next view may have begun already
		}
		for n := range w.nodes {
			if w.nodes[n].session == e.Session && w.nodes[n].member {
				w.nodes[n].events = append(w.nodes[n].events, e)
			}
		}
	}
	if v := w.View(1); v == nil || v.Phase == Ready {
		clear(w.orphans) // replayed, or left to the next one, which replays all
	}
	if v := w.View(1); v != nil && v.Phase == Starting {
		for _, m := range v.Members {
			w.counts[fmt.Sprint("standing in a start ", m.Standing)]++
			if x := &w.nodes[m.Number]; m.listed() && x.leaving && x.started != v.Number {
				return fmt.Errorf("the members of %+v wait for n%d, which never starts", v, m.Number)
			}
		}
	}
	return w.Check()
}

// act lets a node handle its oldest event. Only the newest one counts for the table.
func (w *world) act(n int) error {
	x := &w.nodes[n]
	if len(x.events) == 0 || x.expired {
		return nil
	}
	e := x.events[0]
	x.events = x.events[1:]
	w.counts[fmt.Sprint("phase ", e.Phase)]++
	if x.leaving && e.Phase != Left {
		return nil
	}
	switch e.Phase {
	case Stopping:
		x.runs = false
	case Listing:
		x.list = e.Members
		for _, m := range e.Members {
			if m.Session == x.session {
				x.joined = m.Joined
			}
		}
	case Starting:
		if err := w.start(n, e); err != nil {
			return err
		}
	case Left:
		*x = node{session: x.session}
		return nil
	default:
		return nil
	}
	w.Confirm(1, x.session, e.Number, e.Phase, uint32(n))
	return w.deliver()
}

// start checks that no member uses the lockspace with another list, and that no failed member is missed.
func (w *world) start(n int, e Event) error {
	x := &w.nodes[n]
	x.runs, x.started = true, e.Number
	if !slices.EqualFunc(e.Members, x.list, func(a, b Member) bool { return a.Session == b.Session }) {
		return fmt.Errorf("n%d has listed %v, and starts with %v", n, x.list, e.Members)
	}
	for _, g := range e.Gone {
		if slices.ContainsFunc(e.Members, func(m Member) bool { return m.Number == g.Number }) {
			return fmt.Errorf("view %d replaces n%d by itself", e.Number, g.Number)
		}
	}
	for i := range w.nodes {
		if o := &w.nodes[i]; o.runs && !slices.EqualFunc(o.list, x.list, func(a, b Member) bool { return a.Session == b.Session && a.Joined == b.Joined }) {
			return fmt.Errorf("n%d runs with %v, n%d with %v", n, x.list, i, o.list)
		}
	}
	for orphan, since := range w.orphans {
		if e.Number >= since && !slices.ContainsFunc(e.Gone, func(m Member) bool { return orphan == [2]uint64{uint64(m.Number), m.Joined} }) {
			return fmt.Errorf("n%d starts in view %d and does not learn of %v: %+v", n, e.Number, orphan, e.Gone)
		}
	}
	return nil
}

// orphan notes that a member has left a journal, after the view without it has begun.
func (w *world) orphan(n int, joined uint64) {
	if v := w.View(1); v != nil {
		w.orphans[[2]uint64{uint64(n), joined}] = v.Number
	}
}

// step does one random thing.
func (w *world) step(rng *rand.Rand) error {
	n := 1 + rng.IntN(len(w.nodes)-1)
	x := &w.nodes[n]
	r := rng.IntN(40)
	if v := w.View(1); r < 15 && x.runs && v.Phase == Starting && w.level >= waitLevel {
		r = 34 // or few leaves would meet a start
	}
	switch {
	case r < 30:
		return w.act(n)
	case r < 33 && !x.member:
		x.session += 10
		if why := w.Enter(1, Member{NodeID: w.id(n), Session: x.session, Number: uint32(n)}); why == reason.None {
			x.member = true
		}
	case r == 33 && x.member && !x.expired && !x.leaving: // its process restarts
		w.Enter(1, Member{NodeID: w.id(n), Session: x.session, Number: uint32(n)})
	case r == 34 && x.member && !x.expired && !x.leaving:
		x.leaving = true
		if x.runs && rng.IntN(3) == 0 {
			x.runs = false
			joined := x.joined
			w.Leave(1, x.session, true)
			w.orphan(n, joined)
		} else {
			x.runs = false
			w.Leave(1, x.session, false)
		}
	case r == 35 && x.member && !x.expired:
		x.expired = true // and goes on writing until it is fenced
		w.Fail(w.id(n))
		w.counts["failed"]++
	case r == 36:
		w.Renew(1)
	case r > 36 && x.expired:
		if x.runs {
			w.orphan(n, x.joined)
		}
		id := w.id(n)
		*x = node{session: x.session}
		w.FenceSucceeded(id)
	}
	return w.deliver()
}

// settle fences the failed nodes and lets the others handle all events. No join or leave may be left waiting.
func (w *world) settle() error {
	for n := range w.nodes {
		if x, id := &w.nodes[n], w.id(n); x.expired {
			*x = node{session: x.session}
			w.FenceSucceeded(id)
		}
	}
	err := w.deliver()
	for err == nil {
		n := slices.IndexFunc(w.nodes[:], func(x node) bool { return len(x.events) > 0 })
		if n < 0 {
			break
		}
		err = w.act(n)
	}
	for n, x := range w.nodes {
		if err == nil && x.member && (!x.runs || w.View(1).Phase != Ready) {
			err = fmt.Errorf("n%d is stuck in %+v", n, w.View(1))
		}
	}
	return err
}

// TestViews_random: in any order of events, members that use the lockspace at the same time have the same
// list, no failed member uses it beside them, and none starts without learning what is to be recovered.
func TestViews_random(t *testing.T) {
	counts := map[string]int{}
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < 3000; seed++ {
		rng := rand.New(rand.NewPCG(seed, 1))
		w := &world{orphans: map[[2]uint64]uint64{}, counts: counts}
		for n := range w.nodes {
			w.nodes[n].session = uint64(n)
		}
		raiseAt := rng.IntN(300)
		for i := range 300 {
			if i == raiseAt {
				w.SetLevel(waitLevel)
			}
			w.Begin(uint64(i+1), 0)
			if err := w.step(rng); err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, i, err)
			}
		}
		if err := w.settle(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	t.Log(counts)
	for _, what := range []string{"phase 1", "phase 2", "phase 3", "phase 4", "phase 5", "failed", "standing in a start 1", "standing in a start 2"} {
		if proctest.FixedSeeds() && counts[what] < 1000 {
			t.Errorf("%s: %d times", what, counts[what])
		}
	}
}
