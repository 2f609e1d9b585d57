package byterange

import (
	"cmp"

	"lock_gulmd/server/internal/state/slab"
)

// fileOrder sorts the ranges of a file by start. Ranges of several owners that start together
// come from different grants, so that the token tells them apart.
type fileOrder struct{}

func (fileOrder) Links(r *heldRange) *slab.TreeLinks { return &r.inFile }

func (fileOrder) Before(a, b *heldRange) bool {
	return a.start < b.start || a.start == b.start && a.token < b.token
}

func (fileOrder) Sum(r, left, right *heldRange) {
	r.reach, r.sole = [kinds]uint64{r.end + 1, 0}, [kinds]uint32{r.share, 0}
	if r.kind == Write {
		r.reach[Write], r.sole[Write] = r.end+1, r.share
	}
	for _, child := range [...]*heldRange{left, right} {
		if child != nil {
			r.include(child, Read)
			r.include(child, Write)
		}
	}
}

// include adds what a child knows of its ranges of at least one kind.
func (r *heldRange) include(child *heldRange, k Kind) {
	switch {
	case child.reach[k] == 0:
		return
	case r.reach[k] == 0:
		r.sole[k] = child.sole[k]
	case r.sole[k] != child.sole[k]:
		r.sole[k] = 0
	}
	r.reach[k] = max(r.reach[k], child.reach[k])
}

// isAllOf reports whether a share, which may be 0, has all ranges of at least one kind in the subtree.
func (r *heldRange) isAllOf(share uint32, k Kind) bool { return share != 0 && r.sole[k] == share }

// shareOrder sorts the ranges of one owner in one file, which do not overlap.
type shareOrder struct{}

func (shareOrder) Links(r *heldRange) *slab.TreeLinks { return &r.inShare }
func (shareOrder) Before(a, b *heldRange) bool        { return a.start < b.start }

func (shareOrder) Sum(r, left, right *heldRange) {
	r.writes = r.kind == Write || left != nil && left.writes || right != nil && right.writes
}

// classOrder sorts the waiting requests of a class by start.
type classOrder struct{}

func (classOrder) Links(w *waitingRequest) *slab.TreeLinks { return &w.inClass }

func (classOrder) Before(a, b *waitingRequest) bool {
	return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Order, b.Order)) < 0
}

func (classOrder) Sum(w, left, right *waitingRequest) {
	w.least, w.minEnd, w.maxEnd = w.Order, w.End, w.End
	for _, child := range [...]*waitingRequest{left, right} {
		if child != nil {
			w.least, w.minEnd, w.maxEnd = min(w.least, child.least), min(w.minEnd, child.minEnd), max(w.maxEnd, child.maxEnd)
		}
	}
}

func (t *Table) fileTree() slab.Tree[heldRange, fileOrder] {
	return slab.Tree[heldRange, fileOrder]{Nodes: &t.ranges}
}

func (t *Table) shareTree() slab.Tree[heldRange, shareOrder] {
	return slab.Tree[heldRange, shareOrder]{Nodes: &t.ranges}
}

func (t *Table) classTree() slab.Tree[waitingRequest, classOrder] {
	return slab.Tree[waitingRequest, classOrder]{Nodes: &t.waits}
}

// eachConflict calls yield for the ranges of a file's tree that block a query, by start, until it
// returns false.
func (t *Table) eachConflict(root uint32, q *query, yield func(*heldRange) bool) bool {
	if root == 0 {
		return true
	}
	t.step()
	r, k := t.ranges.Get(root), q.Kind.weakestConflict()
	if r.reach[k] <= q.Start || r.isAllOf(q.share, k) {
		return true // all that would conflict ends before, or is the request's own
	}
	passed := q.after.passed(r)
	if !passed && !t.eachConflict(r.inFile.Left, q, yield) {
		return false
	}
	if r.start > q.End {
		return true
	}
	if !passed && r.share != q.share && r.span().conflicts(q.Span) && !yield(r) {
		return false
	}
	return t.eachConflict(r.inFile.Right, q, yield)
}

// furthestBefore returns the range of at least a kind that ends last among those that start before an offset, nil if there is none.
func (t *Table) furthestBefore(root uint32, k Kind, offset uint64) *heldRange {
	var best *heldRange // the result, or with below the root of a subtree that has it
	reach, below := uint64(0), false
	for root != 0 {
		t.step()
		r := t.ranges.Get(root)
		if r.start >= offset {
			root = r.inFile.Left
			continue
		}
		if left := t.reachOf(r.inFile.Left, k); left > reach {
			best, reach, below = t.ranges.Get(r.inFile.Left), left, true
		}
		if r.kind >= k && r.end >= reach {
			best, reach, below = r, r.end+1, false
		}
		root = r.inFile.Right
	}
	for below && (best.kind < k || best.end+1 != reach) {
		t.step()
		if t.reachOf(best.inFile.Left, k) == reach {
			best = t.ranges.Get(best.inFile.Left)
		} else {
			best = t.ranges.Get(best.inFile.Right)
		}
	}
	return best
}

func (t *Table) reachOf(root uint32, k Kind) uint64 {
	if root == 0 {
		return 0
	}
	return t.ranges.Get(root).reach[k]
}

// firstHeld returns the first range of a share's tree that conflicts with a span, nil if there is none.
func (t *Table) firstHeld(root uint32, s Span) *heldRange {
	if root == 0 {
		return nil
	}
	t.step()
	r := t.ranges.Get(root)
	if s.Kind == Read && !r.writes {
		return nil
	}
	if r.start > s.Start {
		if found := t.firstHeld(r.inShare.Left, s); found != nil || r.start > s.End {
			return found
		}
	}
	if r.span().conflicts(s) {
		return r
	}
	return t.firstHeld(r.inShare.Right, s)
}

// eachHeld calls yield for the ranges of a share, which may be 0, that overlap [start, end], in
// order, until it returns false.
func (t *Table) eachHeld(share uint32, start, end uint64, yield func(uint32, *heldRange) bool) {
	if share != 0 {
		t.eachBelow(t.shares.Get(share).ranges, start, end, yield)
	}
}

// eachBelow does that for a subtree.
func (t *Table) eachBelow(root uint32, start, end uint64, yield func(uint32, *heldRange) bool) bool {
	if root == 0 {
		return true
	}
	t.step()
	r := t.ranges.Get(root)
	if r.start > start && !t.eachBelow(r.inShare.Left, start, end, yield) {
		return false
	}
	if r.start > end {
		return true
	}
	if r.end >= start && !yield(root, r) {
		return false
	}
	return t.eachBelow(r.inShare.Right, start, end, yield)
}

// earliestIn returns the earliest request of a class's tree that a window has, or best if that is earlier or there is none.
func (t *Table) earliestIn(root uint32, in *window, best uint32) uint32 {
	if root == 0 {
		return best
	}
	t.step()
	w := t.waits.Get(root)
	if w.maxEnd < in.start || w.minEnd > in.high || best != 0 && w.least >= t.waits.Get(best).Order {
		return best
	}
	if in.has(w.Span) && (best == 0 || w.Order < t.waits.Get(best).Order) {
		best = root
	}
	first, second := w.inClass.Left, w.inClass.Right
	if w.Start < in.low {
		first = 0
	}
	if w.Start > min(in.end, in.high) {
		second = 0
	}
	// What the subtree with the earlier request yields mostly spares the look at the other one.
	if first != 0 && second != 0 && t.waits.Get(second).least < t.waits.Get(first).least {
		first, second = second, first
	}
	return t.earliestIn(second, in, t.earliestIn(first, in, best))
}

// isWanted reports whether a request of a class's tree overlaps a region.
func (t *Table) isWanted(root uint32, r region) bool {
	for root != 0 {
		t.step()
		w := t.waits.Get(root)
		switch {
		case w.Start <= r.end && w.End >= r.start:
			return true
		case w.inClass.Left != 0 && t.waits.Get(w.inClass.Left).maxEnd >= r.start:
			root = w.inClass.Left // if that request starts too late, so do all to the right
		default:
			root = w.inClass.Right
		}
	}
	return false
}
