package byterange

import (
	"maps"
	"slices"

	"lock_gulmd/server/internal/state/slab"
)

// Many ranges are released in steps, so that other requests come in between. Until its step a range belongs to a retained entry
// that waits for nothing: it is due. Which ranges a step takes decides about grants, so it must not depend on slots or lists.

// ReleaseStep is how many ranges one step releases.
const ReleaseStep = 4096

// releaseLater gives shares as for retainShares, which hold so many ranges, to Step.Later. It reports false if they are to be released now.
func (t *Table) releaseLater(at *Step, shares []uint32, ranges int) bool {
	if at.Later == nil || ranges <= ReleaseStep || !t.ownerOf(shares[0]).live() {
		return false
	}
	session := t.ownerOf(shares[0]).Session
	byLockspace := map[uint32][]uint32{}
	for _, slot := range shares {
		if s := t.shares.Get(slot); s.held > 0 {
			lockspace := t.files.Get(s.file).lockspace
			byLockspace[lockspace] = append(byLockspace[lockspace], slot)
		}
	}
	for _, lockspace := range slices.Sorted(maps.Keys(byLockspace)) {
		t.retainShares(byLockspace[lockspace], session, at.Later(lockspace))
	}
	return true
}

// unlockLater is releaseLater for an unlock that leaves nothing of a share, which may be 0.
func (t *Table) unlockLater(at *Step, share uint32, start, end uint64) bool {
	if share == 0 || t.shares.Get(share).held <= ReleaseStep {
		return false
	}
	keeps := t.shares.Get(share).waiting > 0
	keep := func(uint32, *heldRange) bool { keeps = true; return false }
	if start > 0 {
		t.eachHeld(share, 0, start-1, keep)
	}
	t.eachHeld(share, end+1, Max, keep)
	return !keeps && t.releaseLater(at, []uint32{share}, int(t.shares.Get(share).held))
}

// dueShare is a share of a due entry. It may be gone, and its slot in use by another group.
type dueShare struct{ sum, slot uint32 }

func (d dueShare) Before(o dueShare) bool { return d.sum < o.sum }

// dueShares returns the shares of an entry in the order of their release.
func (t *Table) dueShares(in group) *slab.Heap[dueShare] {
	if t.due[in] == nil {
		count := 0
		for owner := t.groups[in].Head; owner != 0; owner = t.owners.Get(owner).links.Next {
			count += t.owners.Get(owner).shares.Count
		}
		all := make(slab.Heap[dueShare], 0, count)
		for owner := t.groups[in].Head; owner != 0; owner = t.owners.Get(owner).links.Next {
			for slot := t.owners.Get(owner).shares.Head; slot != 0; slot = t.shares.Get(slot).ofOwner.Next {
				all.Push(dueShare{t.shares.Get(slot).sum, slot})
			}
		}
		if t.due == nil {
			t.due = map[group]*slab.Heap[dueShare]{}
		}
		t.due[in] = &all
	}
	return t.due[in]
}

// takeDue removes the next shares from dueShares. Those with equal hashes have no order, and come together.
func (t *Table) takeDue(in group, into []dueShare) []dueShare {
	all := t.dueShares(in)
	for sum := (*all)[0].sum; all.Len() > 0 && (*all)[0].sum == sum; {
		if d := all.Pop(); t.shares.Get(d.slot).held > 0 && t.ownerOf(d.slot).group() == in {
			into = append(into, d)
		}
	}
	return into
}

// ReleaseSome is Release for about `most` ranges: by entry, by the hash of owner and file, and by start. The entries must get no
// further ranges.
func (t *Table) ReleaseSome(at *Step, entries []uint32, most int) (released int) {
	var freed []region
	var shares []uint32
	var next []dueShare
	for _, entry := range entries {
		for in := ofEntry(entry); released < most && t.groups[in].held > 0; {
			room := most - released
			next = t.takeDue(in, next[:0])
			for _, d := range next {
				change := t.planDrop(d.slot, 0, t.endOfFirst(d.slot, room))
				released += len(change.removed)
				freed, shares = append(freed, t.apply(d.slot, &change)...), append(shares, d.slot)
				if t.shares.Get(d.slot).held > 0 {
					t.due[in].Push(d)
				}
			}
		}
	}
	t.finish(at, freed, shares)
	return released
}

// endOfFirst returns the last offset of the first n ranges of a share.
func (t *Table) endOfFirst(share uint32, n int) (end uint64) {
	t.eachHeld(share, 0, Max, func(_ uint32, r *heldRange) bool {
		end, n = r.end, n-1
		return n > 0
	})
	return end
}

// ReleaseInWay releases the due ranges behind a position that block a request, and grants what that allows. It stops when it has seen `others`
// conflicts that are not due. It reports whether there were any.
func (t *Table) ReleaseInWay(at *Step, o Owner, f File, s Span, after Position, others int, isDue func(entry uint32) bool) bool {
	file := t.findFile(f)
	if file == 0 {
		return false
	}
	var shares []uint32
	q := query{file: file, share: t.findShare(t.findOwner(o), file), Span: s, after: after}
	t.eachConflict(t.files.Get(file).ranges, &q, func(r *heldRange) bool {
		if n := len(shares); n > 0 && shares[n-1] == r.share {
			return true
		}
		if entry := t.ownerOf(r.share).Entry; entry != 0 && isDue(entry) {
			shares = append(shares, r.share)
		} else {
			others--
		}
		return others > 0
	})

	var freed []region
	for _, share := range shares {
		change := t.planDrop(share, s.Start, s.End)
		change.count = 0 // what lies outside the span is due, too
		freed = append(freed, t.apply(share, &change)...)
	}
	t.finish(at, freed, shares)
	return len(shares) > 0
}
