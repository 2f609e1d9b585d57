package lock

import (
	"math/rand/v2"
	"slices"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state/byterange"
)

// waiter names a request that waits.
type waiter struct {
	session Session
	id      ID
}

// waitGraph says which requests must have an answer before others can be granted.
type waitGraph map[waiter][]waiter

// waitGraph looks at every lock and byte range.
func (n *naive) waitGraph() waitGraph {
	g := waitGraph{}
	for _, l := range n.locks {
		if l.Queue == QueueGranted {
			continue
		}
		from := waiter{l.Session, l.ID}
		g[from] = n.earlier(l)
		for _, h := range l.resource.holders() {
			if h.Entry != 0 || !n.blocksAlways(h, l) {
				continue
			}
			if h.Queue == QueueConverting {
				g[from] = append(g[from], waiter{h.Session, h.ID})
			}
			if h.Owner != 0 {
				g[from] = append(g[from], n.waitsOf(byterange.Owner{Session: uint64(h.Session), Number: h.Owner})...)
			}
		}
	}

	for f := range n.ranges.Walk() {
		for _, w := range f.Waits {
			from := waiter{Session(w.Owner.Session), ID(w.ID)}
			g[from] = nil
			for _, r := range f.Ranges {
				overlap := r.Start <= w.End && w.Start <= r.End && (r.Kind == byterange.Write || w.Kind == byterange.Write)
				if overlap && r.Owner != w.Owner && r.Owner.Entry == 0 {
					g[from] = append(g[from], n.waitsOf(r.Owner)...)
				}
			}
		}
	}
	return g
}

// earlier returns the requests whose turn must come before that of a queued one.
func (n *naive) earlier(l *naiveLock) (all []waiter) {
	queued := l.resource.queued()
	if l.Flags&Recovery != 0 && n.hasPassable(l.resource) {
		queued = slices.DeleteFunc(queued, func(q *naiveLock) bool { return q.Flags&Recovery == 0 })
	}
	queued = queued[:slices.Index(queued, l)]
	if l.Flags&NoOrder != 0 {
		if n.mayBypass(l.resource) {
			return nil
		}
		queued = queued[:min(1, len(queued))]
	}
	for _, q := range queued {
		all = append(all, waiter{q.Session, q.ID})
	}
	return all
}

// blocksAlways reports whether a holder keeps a request from every mode that it would take.
func (n *naive) blocksAlways(h, l *naiveLock) bool {
	return n.blocks(h, l, l.Requested) && (l.Flags&AltPR == 0 || n.blocks(h, l, PR)) && (l.Flags&AltCW == 0 || n.blocks(h, l, CW))
}

// waitsOf returns all that an owner waits for.
func (n *naive) waitsOf(o byterange.Owner) (all []waiter) {
	for _, l := range n.locksOf(Session(o.Session), 0) {
		if l.Queue != QueueGranted && l.Owner == o.Number && o.Number != 0 {
			all = append(all, waiter{l.Session, l.ID})
		}
	}
	for w := range n.ranges.Waits() {
		if r := n.ranges.Request(w); r.Owner == o {
			all = append(all, waiter{Session(o.Session), ID(r.ID)})
		}
	}
	return all
}

// inCycle reports whether a request waits for itself, over any number of others.
func (g waitGraph) inCycle(from waiter) bool {
	seen := map[waiter]bool{}
	for todo := slices.Clone(g[from]); len(todo) > 0; todo = todo[1:] {
		if todo[0] == from {
			return true
		}
		if !seen[todo[0]] {
			seen[todo[0]] = true
			todo = append(todo, g[todo[0]]...)
		}
	}
	return false
}

// TestDeadlocks_twin compares the search with a look at everything: no deadlock is missed and none
// is false, the youngest request that may be is the victim, and after its denial the cycle is gone.
func TestDeadlocks_twin(t *testing.T) {
	seed := proctest.FirstSeed(t, 5)
	t.Logf("seed %d", seed)
	w, err := newTwins(world{sessions: 4, ids: 8, names: 4, calm: true, owners: true}, rand.New(rand.NewPCG(seed, 6)).IntN)
	found := map[string]int{}
	for range proctest.Size(3000, 12_000) {
		if err == nil {
			err = w.do(w.choose())
		}
		if err != nil {
			t.Fatal(err)
		}

		g := w.naive.waitGraph()
		any, owned := false, false
		for from := range g {
			if g.inCycle(from) {
				any = true
				l := w.naive.lock(from.session, from.id)
				owned = owned || l == nil || l.Owner != 0
			}
		}
		cycles, complete := w.plain.Deadlocks(1<<20, false)
		all, _ := w.plain.Deadlocks(1<<20, true)
		entries := w.plain.retained.Clone()
		cloned, _ := w.plain.Clone(&entries).Deadlocks(1<<20, false)
		if !complete || len(cycles) > 0 != owned || len(all) > 0 != any || len(cloned) != len(cycles) {
			t.Fatalf("step %d: %d cycles, %d in a clone, there are: %v; %d with all, there are: %v",
				w.step, len(cycles), len(cloned), owned, len(all), any)
		}
		for i := range cycles {
			w.checkCycle(t, g, &cycles[i])
			w.resolve(t, &cycles[i], found)
		}
	}
	t.Log(found)
	for _, what := range []string{"locks", "with ranges", "without a victim", "a place in the queue"} {
		if proctest.FixedSeeds() && found[what] == 0 && proctest.Full() {
			t.Errorf("no deadlock: %s", what)
		}
	}
}

// checkCycle checks that each wait is one, and that the victim is the youngest.
func (w *twins) checkCycle(t *testing.T, g waitGraph, c *Cycle) {
	t.Helper()
	for i := range c.Waits {
		this, next := &c.Waits[i].Waiter, &c.Waits[(i+1)%len(c.Waits)].Waiter
		if !slices.Contains(g[waiter{this.Session, this.ID}], waiter{next.Session, next.ID}) {
			t.Fatalf("step %d: wait %d is none:\n%s", w.step, i, showCycle(c))
		}
		mayDeny := !this.NoVictim && (this.Owner != 0 || this.Range != nil)
		if mayDeny && (c.Victim < 0 || this.Since > c.Waits[c.Victim].Waiter.Since) {
			t.Fatalf("step %d: wait %d should be the victim:\n%s", w.step, i, showCycle(c))
		}
	}
}

// resolve denies the victim, or cancels a request if there is none.
func (w *twins) resolve(t *testing.T, c *Cycle, found map[string]int) {
	t.Helper()
	kind := "locks"
	for i := range c.Waits {
		if c.Waits[i].Waiter.Range != nil {
			kind = "with ranges"
		}
		if c.Waits[i].Behind {
			found["a place in the queue"]++
		}
	}
	found[kind]++

	d, ok := c.Denial()
	if !ok {
		found["without a victim"]++
		first := c.Waits[0].Waiter
		if err := w.do(op{"cancel", first, func(e engine) Reply { return e.Cancel(first.Session, first.ID) }}); err != nil {
			t.Fatal(err)
		}
		return
	}
	for i := range d.Cycle {
		wrong := d
		wrong.Cycle = slices.Clone(d.Cycle)
		wrong.Cycle[i].ByID += 1 << 30
		wrong.Cycle[i].ByOwner += 100
		if w.plain.Deny(wrong) {
			t.Fatalf("step %d: wait %d is confirmed though there is no such lock", w.step, i)
		}
	}
	if waits, ok := w.plain.Explain(d.Cycle); !ok || len(waits) != len(c.Waits) {
		t.Fatalf("step %d: the cycle is not confirmed:\n%s", w.step, showCycle(c))
	}
	if err := w.do(op{"deny", d, func(e engine) Reply { return Reply{More: e.Deny(d)} }}); err != nil {
		t.Fatal(err)
	}
	if _, ok := w.plain.Explain(d.Cycle); ok {
		t.Fatalf("step %d: the cycle is confirmed after its end:\n%s", w.step, showCycle(c))
	}
}

// TestDeadlocks_deep: a chain of a hundred thousand waits is walked without a deep stack, and a
// budget cuts the search short.
func TestDeadlocks_deep(t *testing.T) {
	n := proctest.Size(10_000, 100_000)
	table := opened(t, 1)
	lock := func(id, name int, owner uint64) {
		table.Lock(1, LockRequest{
			ID: ID(id), Lockspace: 1, Name: []byte{byte(name), byte(name >> 8), byte(name >> 16)}, Mode: EX, WaitOptions: WaitOptions{Owner: owner},
		})
	}
	for i := range n {
		lock(i+1, i, uint64(i+1))
	}
	for i := range n - 1 {
		lock(n+i+1, i+1, uint64(i+1))
	}
	if cycles, complete := table.Deadlocks(1<<20, false); len(cycles) != 0 || !complete {
		t.Fatalf("%d cycles in a chain, complete %v", len(cycles), complete)
	}

	lock(2*n, 0, uint64(n))
	cycles, complete := table.Deadlocks(1<<20, false)
	if len(cycles) != 1 || !complete || len(cycles[0].Waits) != n {
		t.Fatalf("%d cycles, complete %v", len(cycles), complete)
	}
	if _, complete := table.Deadlocks(n, false); complete {
		t.Error("the budget was not kept")
	}
	if d, ok := cycles[0].Denial(); !ok || !table.Deny(d) || table.Deny(d) {
		t.Error("the cycle is not denied, or twice")
	}
}
