package byterange

import "lock_gulmd/server/slab"

// query is a waiting request, or one that is about to wait.
type query struct {
	file, share uint32 // may be 0 for a new request
	Span
	turn bool // it also waits for its turn
}

func (t *Table) queryOf(slot uint32) query {
	w := t.waits.Get(slot)
	return query{t.shares.Get(w.share).file, w.share, w.Span, w.Turn}
}

// blocker returns a span that blocks a request, and the share that it belongs to, which is 0 if
// the request can be granted. This is the only place that decides about that.
//
// A request is blocked by held ranges of other owners. One that waits for its turn is blocked
// also by the request that has waited longest in the file. That cannot make requests wait for
// each other: an owner waits for a turn only as long as it holds nothing (endTurns), so that no
// held range depends on a turn, and the request that has waited longest has no turn to wait for.
func (t *Table) blocker(q query) (by Span, share uint32) {
	if q.file == 0 {
		return by, 0
	}
	f := t.files.Get(q.file)
	t.eachConflict(f.ranges, &q, func(r *heldRange) bool {
		by, share = r.span(), r.share
		return false
	})

	if share == 0 && q.turn {
		if first := t.longestWaiting(f); first != nil && first.share != q.share && first.conflicts(q.Span) {
			return first.Span, first.share
		}
	}
	return by, share
}

// longestWaiting returns the request that has waited longest in a file, nil if there is none.
func (t *Table) longestWaiting(f *lockedFile) *waitingRequest {
	first := uint32(0)
	for _, root := range f.waits {
		first = t.firstPinned(root, 0, Max, first)
	}
	if first == 0 {
		return nil
	}
	return t.waits.Get(first)
}

// region is a part of a file where something was given up.
type region struct {
	file       uint32
	start, end uint64
}

// candidate is a waiting request that may have become possible.
type candidate struct {
	order uint64
	slot  uint32
	// class and within say where it was found, as the first of perhaps many; within.file is 0
	// if it stands for itself.
	class  int
	within region
}

func (c candidate) Before(o candidate) bool { return c.order < o.order }

// candidates are the requests to be looked at, in order of arrival. The order of grants must
// not depend on the numbers of slots.
type candidates struct {
	t *Table
	slab.Heap[candidate]
}

// addFirst adds the first request of a class that is pinned within a region.
func (c *candidates) addFirst(class int, in region) {
	if slot := c.t.firstPinned(c.t.files.Get(in.file).waits[class], in.start, in.end, 0); slot != 0 {
		c.Push(candidate{c.t.waits.Get(slot).Order, slot, class, in})
	}
}

// addFreed adds the requests that are pinned within some regions.
func (c *candidates) addFreed(freed []region) {
	for _, r := range freed {
		for class := range classes {
			c.addFirst(class, r)
		}
	}
}

// grantFreed grants the waiting requests that have become possible where something was given
// up, the earliest first; none while the table is frozen.
func (t *Table) grantFreed(at *Step, freed []region) {
	if t.Frozen {
		return
	}
	due := candidates{t: t}
	due.addFreed(freed)
	for due.Len() > 0 {
		c := due.Pop()
		if t.waits.Get(c.slot).Order != c.order {
			due.addRest(c, Span{}, 0) // granted meanwhile
			continue
		}

		by, share := t.blockerAtPin(c.slot)
		if share != 0 {
			t.movePin(c.slot, by)
		} else {
			due.addFreed(t.grantWaiting(at, c.slot))
		}
		due.addRest(c, by, share)
	}
}

// GrantAll grants the waiting requests of all files that have become possible while the table was
// frozen, the earliest first.
func (t *Table) GrantAll(at *Step) {
	var all []region
	seen := map[uint32]bool{}
	for w := range t.Waits() {
		if slot := t.queryOf(uint32(w)).file; !seen[slot] {
			seen[slot] = true
			all = append(all, region{slot, 0, Max})
		}
	}
	t.grantFreed(at, all)
}

// blockerAtPin is blocker for a waiting request. It prefers what blocks the request at its pin,
// since that blocks others that are pinned there too.
func (t *Table) blockerAtPin(slot uint32) (by Span, share uint32) {
	q := t.queryOf(slot)
	pin := t.waits.Get(slot).pin
	atPin := q
	atPin.Start, atPin.End = pin, pin
	if by, share = t.blocker(atPin); share != 0 {
		return by, share
	}
	return t.blocker(q)
}

// addRest adds what remains to be looked at after a candidate. A span `by` that blocks it
// blocks the whole class there, except requests of the share that the span belongs to, which is
// 0 if nothing blocks the candidate.
func (c *candidates) addRest(done candidate, by Span, share uint32) {
	in := done.within
	if in.file == 0 {
		return
	}
	if share == 0 || by.End < in.start || by.Start > in.end {
		c.addFirst(done.class, in)
		return
	}

	if by.Start > in.start {
		c.addFirst(done.class, region{in.file, in.start, by.Start - 1})
	}
	if by.End < in.end {
		c.addFirst(done.class, region{in.file, by.End + 1, in.end})
	}

	if c.t.shares.Get(share).waiting == 0 {
		return
	}
	blocked := Span{Start: max(in.start, by.Start), End: min(in.end, by.End)}
	for slot := range c.t.waitsOf(c.t.shares.Get(share).owner) {
		if w := c.t.waits.Get(slot); w.share == share && w.class() == done.class && blocked.contains(w.pin) {
			c.Push(candidate{order: w.Order, slot: slot})
		}
	}
}

// movePin pins a waiting request to an offset at which a span blocks it.
func (t *Table) movePin(slot uint32, by Span) {
	if w := t.waits.Get(slot); !by.contains(w.pin) {
		t.reclass(slot, w.Turn, max(w.Start, by.Start))
	}
}

// grantWaiting turns a waiting request into a range, and returns where others may have become
// possible by that: the owner may have had more there.
func (t *Table) grantWaiting(at *Step, slot uint32) []region {
	w := *t.waits.Get(slot)
	t.dropWait(slot)
	at.Token++
	change := t.planHold(w.share, RangeState{Span: w.Span, Token: at.Token, Stamp: at.Stamp})
	freed := t.apply(w.share, &change)
	at.Grants = append(at.Grants, Grant{w.Owner, w.ID, w.Kind, at.Token, w.Stamp})
	return freed
}
