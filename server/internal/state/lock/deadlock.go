package lock

import (
	"cmp"
	"slices"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// Deadlocks over several resources.
//
// The nodes of the graph are requests that wait, for locks or for byte ranges. A request
// waits for each lock that blocks it and for the requests that are granted before it
// (blocked.go), or for each conflicting byte range of another owner. Such a lock, range or
// request goes away when
//
//   - it is queued itself: after its own wait. A conversion holds what it holds until it is
//     granted, so a converting lock waits for itself;
//   - it is held by an owner (WaitOptions.Owner, byterange.Owner): after everything that this
//     owner waits for. One owner is one thread of control;
//   - it is held without an owner: whenever its session likes. Nothing is known to wait
//     behind it, and no cycle goes through it. So a retained lock ends every chain.
//
// A request that waits in a cycle can never be granted: each one in it has to wait for the
// next. Hence no request is denied by mistake. One that would take
// other modes (AltPR, AltCW) waits only for what blocks all of them, so that some cycles
// through such requests are not seen, and one that may bypass others (NoOrder) waits for its
// turn only once it may not.
//
// The search walks the strongly connected parts of the graph once (Tarjan's algorithm), with
// a stack of its own, and looks at no more than a given number of locks and requests. The
// victim is the youngest request in such a part that has an owner and may be a victim
// (NoDlckWt); the shortest cycle through it is the answer. Package byterange refuses the request
// that would close a cycle of byte ranges only; AtRisk names those that may be in one all the
// same. If that search was too long, byterange.Table.Deadlocks completes it.

// Step is one wait of a cycle as it stands in the log.
type Step struct {
	// Session and ID are the lock that is queued, or the request for a range.
	Session Session
	ID      ID
	// BySession and ByID are the lock, or request, that it waits for. With ByID 0
	// it is a byte range that ByOwner of that session holds.
	BySession Session
	ByID      ID
	ByOwner   uint64
}

// Fields lists the fields for the log.
func (s *Step) Fields(c *record.Coder) {
	record.Uint(c, 1, &s.Session)
	record.Uint(c, 2, &s.ID)
	record.Uint(c, 3, &s.BySession)
	record.Uint(c, 4, &s.ByID)
	record.Uint(c, 5, &s.ByOwner)
}

// Cycle is a cycle of requests that wait for each other: each for the By of its
// wait, which does not go before the next one of the cycle has an answer; the
// last one waits for the first.
type Cycle struct {
	Waits []Wait
	// Victim says which of them should be denied, -1 if none may be.
	Victim int
}

// Steps returns the cycle as it stands in the log.
func (c *Cycle) Steps() []Step {
	steps := make([]Step, 0, len(c.Waits))
	for i := range c.Waits {
		w := &c.Waits[i]
		step := Step{Session: w.Waiter.Session, ID: w.Waiter.ID, BySession: w.By.Session, ByID: w.By.ID}
		if w.By.ID == 0 {
			step.ByOwner = w.By.Owner
		}
		steps = append(steps, step)
	}
	return steps
}

// Denial returns what ends the deadlock, and false if no request may be denied.
func (c *Cycle) Denial() (Denial, bool) {
	if c.Victim < 0 {
		return Denial{}, false
	}
	v := &c.Waits[c.Victim].Waiter
	return Denial{Session: v.Session, ID: v.ID, Since: v.Since, Reason: reason.Deadlock, Cycle: c.Steps()}, true
}

// Deadlocks returns a cycle for each group of requests that wait for each other and of which
// one is for a lock and has an owner; with all, also those of conversions without an owner,
// which are queued only if they may not be victims. It looks at no more than `budget` locks,
// ranges and requests; complete is false if that was not enough. It also works on a clone.
func (t *Table) Deadlocks(budget int, all bool) (cycles []Cycle, complete bool) {
	return t.DeadlocksWithin(budget, budget, all)
}

// DeadlocksWithin is Deadlocks with a budget of its own for the steps over held ranges, which take little memory.
func (t *Table) DeadlocksWithin(budget, rangeSteps int, all bool) (cycles []Cycle, complete bool) {
	if t.watched.Count+t.ranges.Counts().Waiting >= budget {
		return nil, false // each of them is looked at
	}
	unsearched, complete := t.ranges.Deadlocks(rangeSteps)
	for _, links := range unsearched {
		c := Cycle{Waits: make([]Wait, len(links))}
		for i, link := range links {
			c.Waits[i] = t.waitOver(waiting{span: link.Wait}, &edge{span: byterange.Conflict{RangeState: link.By}})
		}
		cycles = append(cycles, c)
	}
	if !all && !t.mayHaveCycle() {
		return cycles, complete
	}
	f := newFinder(t, budget, rangeSteps)
	return append(cycles, f.search(all)...), complete && f.budget > 0 && f.ranges.Budget > 0
}

// mayHaveCycle reports whether the search has a request to begin with, other than those without an owner.
func (t *Table) mayHaveCycle() bool {
	for range t.ranges.AtRisk() {
		return true
	}
	return t.watched.Count > 0
}

func (f *finder) search(all bool) []Cycle {
	t := f.t
	for span := range t.ranges.AtRisk() {
		f.visit(waiting{span: span})
	}
	if !all {
		for at := t.watched.Head; at != 0 && f.budget > 0; at = t.waits.Get(at).links.Next {
			if w := t.waits.Get(at); w.owner != 0 {
				f.visit(waiting{lock: w.lock})
			}
		}
		return f.cycles(f.hasOwner)
	}

	for at := uint32(1); at < t.contentions.End() && f.budget > 0; at++ {
		q := t.contentions.Get(at)
		for _, head := range [2]uint32{q.convertHead, q.waitHead} {
			for slot := head; slot != 0 && f.budget > 0; slot = t.locks.Get(slot).next {
				f.visit(waiting{lock: slot})
			}
		}
	}
	return f.cycles(func(int) bool { return true })
}

// waiting is a request that waits: the slot of a queued lock, or a request for a byte range.
type waiting struct {
	lock uint32
	span byterange.Wait
}

// ownerOf returns the owner of a request, with number 0 if it gave none.
func (t *Table) ownerOf(w waiting) byterange.Owner {
	if w.lock == 0 {
		return t.ranges.Request(w.span).Owner
	}
	l := t.locks.Get(w.lock)
	return byterange.Owner{Session: uint64(l.session), Number: t.waitOf(l).owner}
}

// edge leads to a request on which a wait depends, over the lock or range that blocks.
type edge struct {
	to     waiting
	lock   uint32             // that blocks
	span   byterange.Conflict // that blocks, with lock 0
	behind bool               // it is only the turn of `to`
}

// node is one request of the search.
type node struct {
	waiting
	low      int // lowest node known to be reachable, as Tarjan has it
	edges    []edge
	next     int // edge to follow
	onPath   bool
	group    int // of requests that reach each other, -1 while not known
	selfLoop bool
}

// finder searches once.
type finder struct {
	t       *Table
	budget  int
	byOwner map[byterange.Owner][]waiting // requests that wait
	leading map[uint32][]uint32           // by resource, see leadingOn
	at      map[waiting]int               // its node
	nodes   []node
	calls   []int // nodes that are being visited
	path    []int // Tarjan's stack
	groups  [][]int
	closed  int

	ranges  *byterange.Survey           // of the owners in byOwner
	blocked map[byterange.Owner]waiting // the last request that has got edges over a range of an owner
}

func newFinder(t *Table, budget, rangeSteps int) *finder {
	f := &finder{
		t: t, budget: budget, byOwner: map[byterange.Owner][]waiting{}, leading: map[uint32][]uint32{}, at: map[waiting]int{},
		blocked: map[byterange.Owner]waiting{},
	}
	f.ranges = t.ranges.Survey(rangeSteps, func(o byterange.Owner) bool { return len(f.byOwner[o]) > 0 })
	for at := t.watched.Head; at != 0; at = t.waits.Get(at).links.Next {
		f.addRequest(waiting{lock: t.waits.Get(at).lock})
	}
	if t.watched.Head != 0 || t.ranges.Counts().Waiting > 0 {
		for span := range t.ranges.Waits() {
			f.addRequest(waiting{span: span})
		}
	}
	return f
}

func (f *finder) addRequest(w waiting) {
	f.budget--
	owner := f.t.ownerOf(w)
	if owner.Number != 0 || w.lock == 0 {
		f.byOwner[owner] = append(f.byOwner[owner], w)
	}
}

// eachBefore calls yield for the requests that must have an answer before a lock that is
// held goes.
func (f *finder) eachBefore(slot uint32, yield func(waiting)) {
	l := f.t.locks.Get(slot)
	if l.entry != 0 {
		return
	}
	if l.queue != QueueGranted {
		yield(waiting{lock: slot})
	}
	if owner := f.t.ownerOf(waiting{lock: slot}); owner.Number != 0 {
		for _, w := range f.byOwner[owner] {
			if w.lock != slot {
				yield(w)
			}
		}
	}
}

// leadingOn returns the holders on a resource that go only after some request.
func (f *finder) leadingOn(resource uint32) []uint32 {
	if list, ok := f.leading[resource]; ok {
		return list
	}
	var list []uint32
	f.t.eachHolder(f.t.resources.Get(resource), func(slot uint32, l *lockRecord) bool {
		f.budget--
		owner := f.t.ownerOf(waiting{lock: slot})
		if l.entry == 0 && (l.queue != QueueGranted || owner.Number != 0 && len(f.byOwner[owner]) > 0) {
			list = append(list, slot)
		}
		return f.budget > 0
	})
	f.leading[resource] = list
	return list
}

// edgesOf returns what a request waits for.
func (f *finder) edgesOf(w waiting) []edge {
	var edges []edge
	if w.lock == 0 {
		for r := range f.ranges.Blockers(w.span) {
			if f.budget <= len(edges) {
				break
			}
			if f.blocked[r.Owner] == w {
				continue
			}
			f.blocked[r.Owner] = w
			for _, to := range f.byOwner[r.Owner] {
				edges = append(edges, edge{to: to, span: byterange.Conflict{RangeState: r}})
			}
		}
		f.budget -= len(edges)
		return edges
	}

	l := f.t.locks.Get(w.lock)
	for _, by := range f.leadingOn(l.resource) {
		if f.budget--; f.budget <= len(edges) {
			break
		}
		if by != w.lock && f.t.blocksAllModes(f.t.locks.Get(by), l) {
			f.eachBefore(by, func(to waiting) { edges = append(edges, edge{to: to, lock: by}) })
		}
	}
	f.t.eachEarlier(w.lock, func(by uint32) bool {
		edges = append(edges, edge{to: waiting{lock: by}, lock: by, behind: true})
		return f.budget > len(edges)
	})
	f.budget -= len(edges)
	return edges
}

// blocksAllModes reports whether a holder keeps a queued request from being granted in each
// mode that it would take.
func (t *Table) blocksAllModes(holder, l *lockRecord) bool {
	if !t.blocksRequest(holder, l, l.requested) {
		return false
	}
	for _, alt := range alternatives {
		if l.flags&alt.flag != 0 && !t.blocksRequest(holder, l, alt.mode) {
			return false
		}
	}
	return true
}

// enter makes a request a node.
func (f *finder) enter(w waiting) {
	n := len(f.nodes)
	f.at[w] = n
	f.nodes = append(f.nodes, node{waiting: w, low: n, edges: f.edgesOf(w), onPath: true, group: -1})
	f.calls = append(f.calls, n)
	f.path = append(f.path, n)
}

// visit walks all that a request waits for, over any number of steps.
func (f *finder) visit(w waiting) {
	if _, seen := f.at[w]; seen || f.budget <= 0 {
		return
	}
	for f.enter(w); len(f.calls) > 0 && f.budget > 0; {
		n := f.calls[len(f.calls)-1]
		at := &f.nodes[n]
		if at.next < len(at.edges) {
			f.follow(n, at.edges[at.next].to)
			continue
		}

		f.calls = f.calls[:len(f.calls)-1]
		if len(f.calls) > 0 {
			up := &f.nodes[f.calls[len(f.calls)-1]]
			up.low = min(up.low, at.low)
		}
		if at.low == n {
			f.closeGroup(n)
		}
	}
}

// follow takes the next edge of a node.
func (f *finder) follow(n int, to waiting) {
	f.nodes[n].next++
	m, seen := f.at[to]
	switch {
	case !seen:
		f.enter(to)
	case m == n:
		f.nodes[n].selfLoop = true
	case f.nodes[m].onPath:
		f.nodes[n].low = min(f.nodes[n].low, m)
	}
}

// closeGroup takes a group of requests that reach each other off the path.
func (f *finder) closeGroup(n int) {
	from := len(f.path) - 1
	for f.path[from] != n {
		from--
	}
	group := append([]int(nil), f.path[from:]...)
	f.path = f.path[:from]

	for _, m := range group {
		f.nodes[m].onPath = false
		f.nodes[m].group = f.closed
	}
	f.closed++
	if len(group) > 1 || f.nodes[n].selfLoop {
		f.groups = append(f.groups, group)
	}
}

// cycles returns a cycle for each group with a request that is wanted.
func (f *finder) cycles(wanted func(node int) bool) []Cycle {
	var cycles []Cycle
	for _, group := range f.groups {
		if slices.ContainsFunc(group, wanted) {
			cycles = append(cycles, f.cycleIn(group))
		}
	}
	return cycles
}

// cycleIn returns the shortest cycle through the victim of a group, or through the youngest
// request if there is no victim.
func (f *finder) cycleIn(group []int) Cycle {
	victim, first := -1, group[0]
	for _, n := range group {
		if f.mayDeny(n) && (victim < 0 || f.isYounger(n, victim)) {
			victim = n
		}
		if f.isYounger(n, first) {
			first = n
		}
	}
	c := Cycle{Victim: -1}
	if victim >= 0 {
		c.Victim = 0
		first = victim
	}

	way := f.wayTo(first, group)
	for n := first; ; {
		e := way[n]
		c.Waits = append(c.Waits, f.t.waitOver(f.nodes[n].waiting, &e))
		if n = f.at[e.to]; n == first {
			return c
		}
	}
}

// wayTo returns, for each node of a group, the first edge of a shortest way to one of them.
func (f *finder) wayTo(target int, members []int) map[int]edge {
	group := f.nodes[target].group
	into := map[int][]int{} // nodes that wait for a node
	for _, n := range members {
		for _, e := range f.nodes[n].edges {
			if m, ok := f.at[e.to]; ok && f.nodes[m].group == group {
				into[m] = append(into[m], n)
			}
		}
	}

	way := map[int]edge{}
	for todo := []int{target}; len(todo) > 0; todo = todo[1:] {
		for _, n := range into[todo[0]] {
			if _, ok := way[n]; !ok {
				way[n] = f.edgeTo(n, todo[0])
				todo = append(todo, n)
			}
		}
	}
	return way
}

// edgeTo returns the edge between two nodes, of several the one over a lock that
// is held.
func (f *finder) edgeTo(n, to int) edge {
	var found *edge
	for i := range f.nodes[n].edges {
		e := &f.nodes[n].edges[i]
		if m, ok := f.at[e.to]; ok && m == to && (found == nil || found.behind && !e.behind) {
			found = e
		}
	}
	return *found
}

// hasOwner reports whether a request has an owner; those for byte ranges always do.
func (f *finder) hasOwner(n int) bool {
	w := f.nodes[n].waiting
	return w.lock == 0 || f.t.ownerOf(w).Number != 0
}

// mayDeny reports whether a request may be the victim.
func (f *finder) mayDeny(n int) bool { return f.hasOwner(n) && !f.t.noVictim(f.nodes[n].waiting) }

// noVictim reports whether a request asked never to be the victim of a deadlock.
func (t *Table) noVictim(w waiting) bool {
	if w.lock == 0 {
		return t.ranges.Request(w.span).NoVictim
	}
	return t.locks.Get(w.lock).flags&NoDlckWt != 0
}

// isYounger reports whether node a began to wait after b.
func (f *finder) isYounger(a, b int) bool {
	x, y := f.nodes[a].waiting, f.nodes[b].waiting
	sinceX, orderX := f.t.arrivalOf(x)
	sinceY, orderY := f.t.arrivalOf(y)
	kind := cmp.Compare(min(x.lock, 1), min(y.lock, 1)) // requests for ranges count as younger
	return cmp.Or(cmp.Compare(sinceX, sinceY), -kind, cmp.Compare(orderX, orderY)) > 0
}

// arrivalOf says when a request came: the log index, and its place among those of its kind.
func (t *Table) arrivalOf(w waiting) (since, order uint64) {
	if w.lock == 0 {
		r := t.ranges.Request(w.span)
		return r.Since, r.Order
	}
	l := t.locks.Get(w.lock)
	return t.waitsSince(l), l.order
}
