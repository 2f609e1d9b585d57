package state_test

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

var searched = flag.Int("states", proctest.Size(400, 3000), "states for each search; 0 for all there are")

// world is the replicated state together with the truth about the machines, which the servers do
// not know. W is its own type.
type world[W any] interface {
	// core returns the replicated state.
	core() *state.State
	// with returns a copy of the world that has another replicated state.
	with(*state.State) W
	// key names the world up to what no decision reads: the numbers of indexes, tokens and
	// sessions, and which machine is which.
	key() string
	moves() []move[W]
	// check returns which promise the world breaks.
	check() error
}

// move is one thing that can happen. It returns an error if it was answered wrongly.
type move[W any] struct {
	name string
	do   func(W) error
}

// visited is one world of a search. The state is kept as a picture, which is much smaller, until
// all moves from here have been tried.
type visited[W any] struct {
	truth W
	saved picture
	from  int    // world from which it was reached, by the move
	by    string // of this name
}

// search visits worlds breadth first from some beginnings, at most limit of them if that is
// not 0. It returns how many it saw, and the shortest story that breaks a promise. Every fifth
// world must also pass the check `also`, unless that is nil.
func search[W world[W]](limit int, also func(W) error, starts ...W) (int, error) {
	var worlds []visited[W]
	seen := map[string]bool{}
	add := func(w W, from int, by string) {
		key := w.key()
		if !seen[key] && (limit == 0 || len(worlds) < limit) {
			seen[key] = true
			worlds = append(worlds, visited[W]{w.with(nil), pictureOf(w.core()), from, by})
		}
	}
	for i, w := range starts {
		add(w, -1, fmt.Sprintf("(beginning %d)", i))
	}

	for at := 0; at < len(worlds); at++ {
		here := worlds[at]
		worlds[at].saved = picture{}
		fresh := func() W {
			s, err := here.saved.restored()
			if err != nil {
				panic(err)
			}
			return here.truth.with(s)
		}

		w := fresh()
		before := w.key()
		for _, m := range w.moves() {
			err := m.do(w)
			if err == nil && w.key() == before {
				continue // a refusal: only the index went on
			}
			if err == nil {
				err = w.check()
			}
			if err != nil {
				return len(worlds), fmt.Errorf("%w, after:\n%s", err, story(worlds, at, m.name))
			}
			add(w, at, m.name)
			w = fresh()
		}
		if also != nil && at%5 == 0 {
			if err := also(fresh()); err != nil {
				return len(worlds), fmt.Errorf("%w, after:\n%s", err, story(worlds, at, "the end"))
			}
		}
	}
	return len(worlds), nil
}

// story lists the moves that lead to a world, and a last one.
func story[W any](worlds []visited[W], at int, last string) string {
	lines := []string{last}
	for ; at >= 0; at = worlds[at].from {
		lines = append(lines, worlds[at].by)
	}
	slices.Reverse(lines)
	return strings.Join(lines, "\n")
}

// searchAll fails unless a search finds as many worlds as it should, and no fault.
func searchAll[W world[W]](t *testing.T, also func(W) error, starts ...W) {
	t.Helper()
	t.Parallel()
	limit := *searched
	n, err := search(limit, also, starts...)
	if err != nil || n < limit {
		t.Errorf("%d states: %v", n, err)
	}
}

// apply is State.Apply at the next index, or a faulty version that a search should find out.
type apply func(*state.State, state.Command) state.Result

func realApply(s *state.State, c state.Command) state.Result { return s.Apply(s.Index()+1, 0, c) }

// planted is a fault, and what the search says of it.
type planted struct {
	name  string
	apply apply
	want  string
}

// changed is a fault in what is applied.
func changed[C state.Command](change func(*state.State, *C)) apply {
	return func(s *state.State, c state.Command) state.Result {
		if d, ok := c.(C); ok {
			change(s, &d)
			c = d
		}
		return realApply(s, c)
	}
}

// clearing is a fault in the conditions of retained locks: after an accepted command it
// clears some that are not met.
func clearing[C state.Command](clear func(*state.State, C)) apply {
	return func(s *state.State, c state.Command) state.Result {
		r := realApply(s, c)
		if d, ok := c.(C); ok && r.Reason == reason.None {
			clear(s, d)
			s.Locks().ReleaseRetained()
			s.Journals().Assign()
			r.Events = append(r.Events, s.Locks().TakeEvents()...)
			r.Journals = append(r.Journals, s.Journals().TakeEvents()...)
		}
		return r
	}
}

// settled is a fault after a command: a fence counts as done.
func settled[C state.Command](which func(*state.State, C) []state.FenceSucceeded) apply {
	return func(s *state.State, c state.Command) state.Result {
		r := realApply(s, c)
		if d, ok := c.(C); ok && r.Reason == reason.None {
			for _, proof := range which(s, d) {
				proof.Term = s.Term()
				q := s.Apply(s.Index(), 0, proof)
				r.Events = append(r.Events, q.Events...)
			}
		}
		return r
	}
}

// TestSearch goes through everything that three machines on one resource and two masters can
// do, in every order, from the shortest on.
func TestSearch(t *testing.T) { searchAll(t, nil, newFenceWorld(realApply, 0)) }

// TestSearch_leases is TestSearch under PolicyLease: locks go with a lease that is over or a
// fence, and with nothing else.
func TestSearch_leases(t *testing.T) { searchAll(t, nil, newFenceWorld(realApply, 10)) }

var releaseAtExpire = clearing(func(s *state.State, c state.Expire) { s.Retained().FenceSucceeded(c.Node) })

var forgetAtTerm = settled(func(s *state.State, _ state.BeginTerm) (all []state.FenceSucceeded) {
	for _, l := range s.Members().Pending() {
		all = append(all, state.FenceSucceeded{NodeID: l})
	}
	return all
})

var releaseAtBegin = settled(func(_ *state.State, c state.FenceBegin) []state.FenceSucceeded {
	return []state.FenceSucceeded{{NodeID: c.NodeID}}
})

// TestSearch_finds: the search finds the faults that it is there to find.
func TestSearch_finds(t *testing.T) {
	for _, fault := range []planted{
		{"released at expiry", releaseAtExpire, "has NL"},
		{"new master forgets fences", forgetAtTerm, "pending and forgotten"},
		{"released when the fence begins", releaseAtBegin, "pending and forgotten"},
		{"expiry of an old term", changed(func(s *state.State, c *state.Expire) { c.Term = s.Term() }), "of the present term: false"},
		{"fence of an old term", changed(func(s *state.State, c *state.FenceSucceeded) { c.Term = s.Term() }), "of the present term: false"},
		{"fence of an earlier incarnation", changed(func(s *state.State, c *state.FenceSucceeded) { c.NodeID = nodeIDOf(s, c.Node) }), "of the present term: false"},
		{"login before the fence", changed(func(s *state.State, c *state.Login) {
			s.Apply(s.Index(), 0, state.FenceSucceeded{Term: s.Term(), NodeID: nodeIDOf(s, c.Node)})
		}), "while its fence is pending"},
		{"logout of an expired node", changed(func(s *state.State, c *state.Logout) {
			x, _ := s.Members().Session(c.Session)
			s.Apply(s.Index(), 0, state.FenceSucceeded{Term: s.Term(), NodeID: nodeIDOf(s, x.Node)})
		}), "pending and forgotten"},
	} {
		n, err := search(5000, nil, newFenceWorld(fault.apply, 0))
		if err == nil || !strings.Contains(err.Error(), fault.want) {
			t.Errorf("%s: %d states, %v", fault.name, n, err)
		}
	}
}

// TestSearch_findsLeases: it finds leases that end too soon, by a master that was replaced,
// never, and with the expiry itself.
func TestSearch_findsLeases(t *testing.T) {
	for _, fault := range []planted{
		{"too soon", changed(func(_ *state.State, c *state.LeaseEnded) { c.Silent++ }), "lease ends too soon"},
		{"of an old term", changed(func(s *state.State, c *state.LeaseEnded) { c.Term = s.Term() }), "of the present term: false"},
		{"never", changed(func(_ *state.State, c *state.LeaseEnded) { c.Silent = 0 }), "of the present term: true"},
		{"with the expiry", clearing(func(s *state.State, c state.Expire) { s.Retained().LeaseEnded(c.Node, 1) }), "has NL"},
	} {
		n, err := search(5000, nil, newFenceWorld(fault.apply, 10))
		if err == nil || !strings.Contains(err.Error(), fault.want) {
			t.Errorf("%s: %d states, %v", fault.name, n, err)
		}
	}
}

// TestSearch_findsDoubleUse: without a look into the state, the truth about the machines alone
// shows what breaks exclusion.
func TestSearch_findsDoubleUse(t *testing.T) {
	for name, fault := range map[string]apply{"expiry": releaseAtExpire, "new term": forgetAtTerm, "begin of the fence": releaseAtBegin} {
		w := newFenceWorld(fault, 0)
		for _, step := range []string{
			"a logs in", "b logs in", "a asks for EX", "a is expired", "b asks for EX", "a's fence is begun", "the master dies, another begins",
		} {
			moves := w.moves()
			at := slices.IndexFunc(moves, func(m move[*fenceWorld]) bool { return m.name == step })
			if at < 0 {
				break // the fault led elsewhere before
			}
			if err := moves[at].do(w); err != nil {
				t.Fatal(err)
			}
		}
		if compatible(w.machines[0].uses, w.machines[1].uses) {
			t.Errorf("released at the %s: a uses %v, b uses %v", name, w.machines[0].uses, w.machines[1].uses)
		}
	}
}

// retainedOf says what the retained entries of a node wait for, for keys.
func retainedOf(s *state.State, node string) []byte {
	var b []byte
	now := nodeIDOf(s, node)
	for _, e := range s.Retained().All() {
		if e.Node == node {
			b = append(b, byte(e.Until), byte(e.JID+1), flags(e.Replayer, e.NodeID == now))
		}
	}
	return append(b, 0xff)
}

// locksOf says what a node has on the only resource, and in which places, for keys.
func locksOf(s *state.State, node string, session uint64) []byte {
	var b []byte
	r, _ := resourceOf(s.Locks(), []byte("r"))
	for at, l := range r.Locks {
		until := retained.Condition(0)
		owner, _ := s.Members().Session(uint64(l.Session))
		if e := s.Retained().Get(l.Entry); e != nil {
			owner.Node = e.Node
			until = e.Until
		}
		if owner.Node == node {
			b = append(b, byte(at+1), byte(l.Queue), byte(l.Granted), byte(l.Requested), byte(until), flags(l.Session == lock.Session(session)))
		}
	}
	return append(b, 0xff)
}

func flags(set ...bool) (b byte) {
	for i, is := range set {
		if is {
			b |= 1 << i
		}
	}
	return b
}
