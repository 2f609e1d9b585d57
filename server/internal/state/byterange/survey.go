package byterange

import (
	"cmp"
	"iter"
	"slices"
)

// Survey looks for the ranges that block waiting requests, among those of the owners that matter. It remembers where it has seen only
// others, so those cost one step each however many requests they block. It changes nothing, and works on a clone.
type Survey struct {
	// Budget is how many steps are left. Without any, nothing more is found.
	Budget int

	t *Table
	// matters may turn false for an owner, but never true again.
	matters func(owner uint32) bool
	// reaches is heldRange.reach without ranges that do not matter, plus one, by slot; 0 stands for heldRange.reach itself.
	// A page is allocated at its first use, since a short survey of a large table must stay short.
	reaches []*[surveyPage][kinds]uint64
}

const surveyPage = 256

// Survey begins a survey, which is valid until the table changes.
func (t *Table) Survey(budget int, matters func(Owner) bool) *Survey {
	return &Survey{Budget: budget, t: t, matters: func(owner uint32) bool { return matters(t.owners.Get(owner).Owner) }}
}

// Blockers yields, by start, at least the first range of each owner that matters and blocks a waiting request.
func (s *Survey) Blockers(w Wait) iter.Seq[RangeState] {
	return func(yield func(RangeState) bool) {
		q := s.t.queryOf(uint32(w))
		root := s.t.files.Get(q.file).ranges
		for r := s.next(root, &q, 0); r != nil && yield(s.t.stateOf(r)); r = s.next(root, &q, r.share) {
			q.after = Position{r.start, r.token}
		}
	}
}

// next returns the first range of a subtree that matters and blocks a query, nil if there is none. It leaves out a share, which may be 0.
func (s *Survey) next(root uint32, q *query, known uint32) (found *heldRange) {
	k := q.Kind.weakestConflict()
	if s.Budget <= 0 || s.reach(root)[k] <= q.Start {
		return nil
	}
	r := s.t.ranges.Get(root)
	if r.isAllOf(q.share, k) || r.isAllOf(known, k) {
		return nil
	}
	s.Budget--

	passed, matters := q.after.passed(r), s.matters(s.t.shares.Get(r.share).owner)
	if !passed {
		found = s.next(r.inFile.Left, q, known)
	}
	isOther := r.share != q.share && r.share != known
	switch {
	case found != nil || r.start > q.End:
	case !passed && matters && isOther && r.span().conflicts(q.Span):
		found = r
	default:
		found = s.next(r.inFile.Right, q, known)
	}
	s.shrink(root, r, matters)
	return found
}

func (s *Survey) reach(root uint32) (reach [kinds]uint64) {
	if root == 0 {
		return reach
	}
	if s.reaches != nil && s.reaches[root/surveyPage] != nil {
		if known := s.reaches[root/surveyPage][root%surveyPage]; known[Read] != 0 {
			return [kinds]uint64{known[Read] - 1, known[Write] - 1}
		}
	}
	return s.t.ranges.Get(root).reach
}

// shrink computes the reach of a subtree again from its children.
func (s *Survey) shrink(root uint32, r *heldRange, matters bool) {
	reach, right := s.reach(r.inFile.Left), s.reach(r.inFile.Right)
	for k := range kinds {
		reach[k] = max(reach[k], right[k])
		if matters && r.kind >= k {
			reach[k] = max(reach[k], r.end+1)
		}
	}
	if reach == s.reach(root) {
		return
	}
	if s.reaches == nil {
		s.reaches = make([]*[surveyPage][kinds]uint64, s.t.ranges.End()/surveyPage+1)
	}
	if s.reaches[root/surveyPage] == nil {
		s.reaches[root/surveyPage] = new([surveyPage][kinds]uint64)
	}
	s.reaches[root/surveyPage][root%surveyPage] = [kinds]uint64{reach[Read] + 1, reach[Write] + 1}
}

// Link is one wait of a deadlock: a request, and a range of the next request's owner that blocks it.
type Link struct {
	Wait Wait
	By   RangeState
}

// mostLinks is after how many links Deadlocks lists no further cycle. Cycles may share waits, so a few thousand requests can have
// millions of links.
const mostLinks = 1 << 17

// Deadlocks completes the searches that Lock has cut short. The first request of each cycle is the one to deny, and no later cycle
// has it. Once all of those are denied, no Unsearched request is in a deadlock over ranges alone, except in one that a grant has closed
// among requests with NoVictim. complete is false if the budget of steps was not enough, or mostLinks is reached. It works on a clone.
func (t *Table) Deadlocks(budget int) (cycles [][]Link, complete bool) {
	var roots []Wait
	for w := range t.Waits() {
		if t.waits.Get(uint32(w)).Unsearched {
			roots = append(roots, w)
		}
	}
	if len(roots) == 0 {
		return nil, true
	}
	slices.SortFunc(roots, func(a, b Wait) int { return cmp.Compare(t.waits.Get(uint32(a)).Order, t.waits.Get(uint32(b)).Order) })

	d := descent{Survey: Survey{Budget: budget, t: t}, depth: map[uint32]int{}, finished: map[uint32]bool{}, ended: map[uint32]bool{}}
	d.matters = func(owner uint32) bool { return t.owners.Get(owner).waits.Count > 0 && !d.finished[owner] }
	for _, w := range roots {
		if owner := t.shares.Get(t.waits.Get(uint32(w)).share).owner; d.Budget > 0 && !d.finished[owner] {
			d.from(owner)
		}
	}
	return d.cycles, d.Budget > 0
}

// descent is a depth-first search over the owners that wait. It lists no edges: ten thousand readers that all want to write have a
// hundred million.
type descent struct {
	Survey
	path     []visit
	depth    map[uint32]int  // of the owners in path
	finished map[uint32]bool // owners from which no cycle can be reached
	ended    map[uint32]bool // requests that count as denied
	cycles   [][]Link
	links    int // in cycles
}

// visit is an owner on the path, with the request that is being followed, 0 after the last one, and the last range found in its way.
type visit struct {
	owner, wait uint32
	by          *heldRange
}

func (d *descent) from(owner uint32) {
	for d.enter(owner); len(d.path) > 0 && d.Budget > 0; d.Budget-- {
		v := &d.path[len(d.path)-1]
		if v.wait == 0 {
			d.finished[v.owner] = true
			d.retreat(len(d.path) - 1)
			continue
		}
		if v.by = d.nextBlocker(v); v.by == nil {
			v.wait = d.t.waits.Get(v.wait).ofOwner.Next
			continue
		}
		next := d.t.shares.Get(v.by.share).owner
		if depth, isCycle := d.depth[next]; isCycle {
			d.breakCycle(depth)
		} else {
			d.enter(next)
		}
	}
}

func (d *descent) enter(owner uint32) {
	d.depth[owner] = len(d.path)
	d.path = append(d.path, visit{owner: owner, wait: d.t.owners.Get(owner).waits.Head})
}

// retreat shortens the path.
func (d *descent) retreat(length int) {
	for _, v := range d.path[length:] {
		delete(d.depth, v.owner)
	}
	d.path = d.path[:length]
}

func (d *descent) nextBlocker(v *visit) *heldRange {
	if d.ended[v.wait] {
		return nil
	}
	q := d.t.queryOf(v.wait)
	if v.by != nil {
		q.after = Position{v.by.start, v.by.token}
	}
	return d.next(d.t.files.Get(q.file).ranges, &q, 0)
}

// breakCycle ends one request of the cycle from a depth to the end of the path, and goes back to its owner.
func (d *descent) breakCycle(depth int) {
	cycle := d.path[depth:]
	d.Budget -= len(cycle)
	at, mayDeny := d.victim(cycle)
	if mayDeny {
		links := make([]Link, len(cycle))
		for i := range links {
			v := cycle[(at+i)%len(cycle)]
			links[i] = Link{Wait(v.wait), d.t.stateOf(v.by)}
		}
		d.cycles = append(d.cycles, links)
		if d.links += len(links); d.links >= mostLinks {
			d.Budget = 0 // the denials cause the next search
		}
	}
	d.ended[cycle[at].wait] = true
	d.retreat(depth + at + 1)
}

// victim returns the youngest request of a cycle that may be denied, or the youngest of all and false. An Unsearched one that has
// closed the cycle may be denied in spite of NoVictim, as Lock would have refused it.
func (d *descent) victim(cycle []visit) (at int, mayDeny bool) {
	request := func(i int) *waitingRequest { return d.t.waits.Get(cycle[i].wait) }
	youngest, willing := 0, -1
	for i := range cycle {
		if request(i).Order > request(youngest).Order {
			youngest = i
		}
		if !request(i).NoVictim && (willing < 0 || request(i).Order > request(willing).Order) {
			willing = i
		}
	}
	if request(youngest).Unsearched || willing < 0 {
		return youngest, request(youngest).Unsearched
	}
	return willing, true
}
