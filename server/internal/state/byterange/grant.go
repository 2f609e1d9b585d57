package byterange

import (
	"cmp"
	"slices"

	"lock_gulmd/server/internal/state/slab"
)

// query is a waiting request, or one that is about to wait.
type query struct {
	file, share uint32 // may be 0 for a new request
	Span
	turn  bool     // it also waits for its turn
	after Position // ranges up to here are left out
}

func (t *Table) queryOf(slot uint32) query {
	w := t.waits.Get(slot)
	return query{file: t.shares.Get(w.share).file, share: w.share, Span: w.Span, turn: w.Turn}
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
	first, all := uint32(0), around(region{end: Max})
	for _, root := range f.waits {
		first = t.earliestIn(root, &all, first)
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

// window stands for the waiting requests that overlap a region and lie wholly within [low, high].
type window struct {
	region
	low, high uint64
}

// around returns the window of all requests that overlap a region.
func around(r region) window { return window{region: r, high: Max} }

func (w *window) has(s Span) bool {
	return w.low <= s.Start && s.Start <= w.end && w.start <= s.End && s.End <= w.high
}

// candidate is a waiting request that may have become possible.
type candidate struct {
	order uint64
	slot  uint32
	// class and within say where it was found, as the first of perhaps many; within.file is 0
	// if it stands for itself.
	class  int
	within window
}

func (c candidate) Before(o candidate) bool { return c.order < o.order }

// candidates are the requests to be looked at, in order of arrival. The order of grants must
// not depend on the numbers of slots.
type candidates struct {
	t *Table
	slab.Heap[candidate]
}

// addFirst adds the first request of a class in a window.
func (c *candidates) addFirst(class int, in window) {
	if in.low > in.end || in.high < in.start {
		return
	}
	if slot := c.t.earliestIn(c.t.files.Get(in.file).waits[class], &in, 0); slot != 0 {
		c.Push(candidate{c.t.waits.Get(slot).Order, slot, class, in})
	}
}

// addFreed adds the requests that overlap some regions, which it sorts.
func (c *candidates) addFreed(freed []region) {
	slices.SortFunc(freed, func(a, b region) int { return cmp.Or(cmp.Compare(a.file, b.file), cmp.Compare(a.start, b.start)) })
	for class := range classes {
		for rest := freed; len(rest) > 0; {
			if c.t.isWanted(c.t.files.Get(rest[0].file).waits[class], rest[0]) {
				rest = c.addGap(class, rest)
			} else {
				rest = rest[1:]
			}
		}
	}
}

// addGap adds the requests of a class that overlap the first region and fit between the held ranges on its sides. It takes the
// other regions of that gap along, or each grant would be found once for each of them, and returns those that follow.
func (c *candidates) addGap(class int, freed []region) []region {
	in, kind := around(freed[0]), Kind(class)%kinds
	ranges := c.t.files.Get(in.file).ranges
	next := c.t.firstBehind(ranges, kind, in.end)
	for ; len(freed) > 0 && freed[0].file == in.file && (next == nil || freed[0].start < next.start); freed = freed[1:] {
		in.end = max(in.end, freed[0].end)
		if next != nil && next.start <= in.end {
			next = c.t.firstBehind(ranges, kind, in.end)
		}
	}

	if last := c.t.furthestBefore(ranges, kind.weakestConflict(), in.start); last != nil && c.addOwnIfFew(class, in, last.share) {
		in.low = last.end + 1
	}
	if next != nil && c.addOwnIfFew(class, in, next.share) {
		in.high = next.start - 1
	}
	c.addFirst(class, in)
	return freed
}

// firstBehind returns the first range of a file's tree that starts behind an offset and blocks requests of a kind, nil if there is none.
func (t *Table) firstBehind(root uint32, kind Kind, offset uint64) (found *heldRange) {
	q := query{Span: Span{offset, Max, kind}, after: Position{offset, ^uint64(0)}}
	t.eachConflict(root, &q, func(r *heldRange) bool {
		found = r
		return false
	})
	return found
}

// fewWaits is up to how many requests of an owner are looked at so that one of its ranges can narrow a window.
const fewWaits = 8

// addOwnIfFew is addOwn, unless the owner has many requests. It reports whether it was.
func (c *candidates) addOwnIfFew(class int, in window, share uint32) bool {
	if c.t.shares.Get(share).waiting > 0 && c.t.ownerOf(share).waits.Count > fewWaits {
		return false
	}
	c.addOwn(class, in, share)
	return true
}

// addOwn adds the requests of a class in a window that belong to a share, and so are not blocked by it.
func (c *candidates) addOwn(class int, in window, share uint32) {
	if c.t.shares.Get(share).waiting == 0 {
		return
	}
	for slot := range c.t.waitsOf(c.t.shares.Get(share).owner) {
		c.t.step()
		if w := c.t.waits.Get(slot); w.share == share && w.class() == class && in.has(w.Span) {
			c.Push(candidate{order: w.Order, slot: slot})
		}
	}
}

// grantFreed grants the waiting requests that have become possible where something was given
// up, the earliest first; none while the table is frozen, or in a barred lockspace.
func (t *Table) grantFreed(at *Step, freed []region) {
	if t.Frozen {
		return
	}
	if len(t.Barred) > 0 {
		freed = slices.DeleteFunc(freed, func(r region) bool { return t.isBarred(r.file) })
	}
	due := candidates{t: t}
	due.addFreed(freed)
	for due.Len() > 0 {
		c := due.Pop()
		if t.waits.Get(c.slot).Order != c.order {
			due.addRest(c, Span{}, 0) // granted meanwhile
			continue
		}

		by, share := t.blocker(t.queryOf(c.slot))
		if share == 0 {
			due.addFreed(t.grantWaiting(at, c.slot))
		}
		due.addRest(c, by, share)
	}
}

func (t *Table) isBarred(file uint32) bool {
	return slices.Contains(t.Barred, t.files.Get(file).lockspace)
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

// addRest adds what remains to be looked at after a candidate. A span `by` that blocks it
// blocks all of the class that overlap the span, except requests of the share that the span belongs to, which is
// 0 if nothing blocks the candidate.
func (c *candidates) addRest(done candidate, by Span, share uint32) {
	in := done.within
	if in.file == 0 {
		return
	}
	if share == 0 {
		c.addFirst(done.class, in)
		return
	}

	if by.Start > in.low {
		c.addFirst(done.class, window{in.region, in.low, by.Start - 1})
	}
	if by.End < in.high {
		c.addFirst(done.class, window{in.region, by.End + 1, in.high})
	}
	c.addOwn(done.class, in, share)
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
