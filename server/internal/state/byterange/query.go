package byterange

import (
	"iter"

	"lock_gulmd/server/internal/state/slab"
)

// Wait is a waiting request. It is valid until the table changes.
type Wait uint32

// Conflict is what blocks a request: a held range, or the request whose turn comes first.
type Conflict struct {
	RangeState        // of a request without a token, and with the time when it was queued
	ID         uint64 // of a request, 0 for a held range
}

// Position is a place among the ranges of a file, which are sorted by start and token. The zero value is before all of them.
type Position struct{ Start, Token uint64 }

// Position returns the place of a range.
func (r *RangeState) Position() Position { return Position{r.Start, r.Token} }

// passed reports whether a range is at or before a position.
func (p Position) passed(r *heldRange) bool {
	return r.start < p.Start || r.start == p.Start && r.token <= p.Token
}

// Page selects some of the conflicts of a range.
type Page struct {
	// After is the position behind which it begins.
	After Position
	// Skip is how many conflicts it then leaves out. That takes a step for each.
	Skip int
	// Limit is how many it has at most, 0 for all.
	Limit int
}

// Test returns a page of the ranges of other owners that block a range, by start; more says whether others follow. It is
// not for clones.
func (t *Table) Test(o Owner, f File, s Span, page Page) (found []RangeState, more bool) {
	if f.Flock {
		s.Start, s.End = 0, Max
	}
	file := t.findFile(f)
	if file == 0 || !s.valid() {
		return nil, false
	}

	q := query{file: file, share: t.findShare(t.findOwner(o), file), Span: s, after: page.After}
	t.eachConflict(t.files.Get(file).ranges, &q, func(r *heldRange) bool {
		switch {
		case page.Skip > 0:
			page.Skip--
		case page.Limit > 0 && len(found) == page.Limit:
			more = true
		default:
			found = append(found, t.stateOf(r))
		}
		return !more
	})
	return found, more
}

// Covers reports whether an owner holds all of a span, in its kind or for writing. It is not for clones.
func (t *Table) Covers(o Owner, f File, s Span) bool {
	next := s.Start
	t.eachHeld(t.findShare(t.findOwner(o), t.findFile(f)), s.Start, s.End, func(_ uint32, r *heldRange) bool {
		if r.start > next || r.kind < s.Kind {
			return false
		}
		next = r.end + 1
		return true
	})
	return next > s.End
}

// Has reports whether owners of a session hold or wait for anything in the files that match. It
// is not for clones, like the functions below that take a session, an owner or an entry.
func (t *Table) Has(session uint64, match func(File) bool) bool {
	for owner := range t.ownersOf(ofSession(session)) {
		for slot := range slab.Slots(t.owners.Get(owner).shares, &t.shares, (*share).ownerLinks) {
			if match == nil || match(t.fileOf(t.shares.Get(slot).file)) {
				return true
			}
		}
	}
	return false
}

// Held returns how many ranges the owners of a session hold.
func (t *Table) Held(session uint64) int { return t.groups[ofSession(session)].held }

// HeldByEntry returns how many ranges belong to a retained entry.
func (t *Table) HeldByEntry(entry uint32) int { return t.groups[ofEntry(entry)].held }

// Files returns how many files of a lockspace have ranges or waiting requests. It is not for
// clones.
func (t *Table) Files(lockspace uint32) int { return t.lockspaces[lockspace] }

// Find returns the waiting request that a session named so, 0 if there is none.
func (t *Table) Find(session, id uint64) Wait { return Wait(t.findWait(session, id)) }

// Blocks returns the first range of an owner that blocks a waiting request, and false if there
// is none.
func (t *Table) Blocks(o Owner, w Wait) (found Conflict, ok bool) {
	q := t.queryOf(uint32(w))
	share := t.findShare(t.findOwner(o), q.file)
	if share == 0 || share == q.share {
		return found, false
	}
	if r := t.firstHeld(t.shares.Get(share).ranges, q.Span); r != nil {
		return Conflict{RangeState: t.stateOf(r)}, true
	}
	return found, false
}

// Waits yields all waiting requests, in an order that differs between servers. It works on a
// clone, like the functions below.
func (t *Table) Waits() iter.Seq[Wait] {
	return func(yield func(Wait) bool) {
		for slot, left := uint32(1), t.waits.Used(); left > 0; slot++ {
			if t.waits.Get(slot).ID == 0 {
				continue
			}
			if left--; !yield(Wait(slot)) {
				return
			}
		}
	}
}

// AtRisk yields the waiting requests whose owner was granted a range while they waited. Only
// through such a request, or an Unsearched one, can there be a deadlock over ranges alone: Lock
// refuses the others that a request closes by beginning to wait.
func (t *Table) AtRisk() iter.Seq[Wait] {
	return func(yield func(Wait) bool) {
		for w := range t.Waits() {
			r := t.waits.Get(uint32(w))
			if o := t.ownerOf(r.share); o.held > 0 && o.newest > r.Order && !yield(w) {
				return
			}
		}
	}
}

// Timed yields the waiting requests that have a timeout and came after a log index, the newest
// first.
func (t *Table) Timed(after uint64) iter.Seq[Wait] {
	return func(yield func(Wait) bool) {
		for slot := t.timed.Tail; slot != 0; slot = t.waits.Get(slot).byTime.Prev {
			if t.waits.Get(slot).Since <= after || !yield(Wait(slot)) {
				return
			}
		}
	}
}

// Request returns what a waiting request asks for.
func (t *Table) Request(w Wait) WaitState { return t.waits.Get(uint32(w)).WaitState }

// FileOf returns the file of a waiting request. The name belongs to the table.
func (t *Table) FileOf(wait Wait) File {
	return t.fileOf(t.shares.Get(t.waits.Get(uint32(wait)).share).file)
}

// Blockers yields the held ranges that block a waiting request, by start. If there are none, the
// request waits for its turn, and the request that comes first is yielded. In a frozen table or a barred lockspace that can be
// the request itself, which is left out.
func (t *Table) Blockers(w Wait) iter.Seq[Conflict] {
	return func(yield func(Conflict) bool) {
		q := t.queryOf(uint32(w))
		f := t.files.Get(q.file)
		held := false
		t.eachConflict(f.ranges, &q, func(r *heldRange) bool {
			held = true
			return yield(Conflict{RangeState: t.stateOf(r)})
		})
		if held {
			return
		}
		if first := t.longestWaiting(f); first != t.waits.Get(uint32(w)) {
			yield(Conflict{RangeState{Owner: first.Owner, Span: first.Span, Stamp: first.Stamp}, first.ID})
		}
	}
}
