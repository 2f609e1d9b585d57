package byterange

import (
	"cmp"
	"slices"

	"lock_gulmd/server/internal/state/slab"
)

// belongings are what some owners hold and wait for, as far as it was chosen.
type belongings struct {
	shares []uint32
	waits  []uint32
}

// choose adds what an owner has in the files that match; nil matches all.
func (t *Table) choose(b *belongings, owner uint32, match func(File) bool) {
	for slot := t.owners.Get(owner).shares.Head; slot != 0; slot = t.shares.Get(slot).ofOwner.Next {
		if match == nil || match(t.fileOf(t.shares.Get(slot).file)) {
			b.shares = append(b.shares, slot)
		}
	}
	if t.owners.Get(owner).waits.Count > 0 {
		t.chooseWaits(b, owner, match)
	}
}

func (t *Table) chooseWaits(b *belongings, owner uint32, match func(File) bool) {
	for slot := range t.waitsOf(owner) {
		if match == nil || match(t.fileOf(t.shares.Get(t.waits.Get(slot).share).file)) {
			b.waits = append(b.waits, slot)
		}
	}
}

// chooseGroup does that for all owners of a session or a retained entry.
func (t *Table) chooseGroup(b *belongings, in group, match func(File) bool) {
	b.shares = slices.Grow(b.shares, t.groups[in].Count)
	for slot := range t.ownersOf(in) {
		t.choose(b, slot, match)
	}
}

// CloseFile gives up what an owner holds and waits for in one file, as the kernel does when a
// process closes it.
func (t *Table) CloseFile(at *Step, o Owner, f File) {
	owner := t.findOwner(o)
	share := t.findShare(owner, t.findFile(f))
	if share == 0 {
		return
	}
	b := belongings{shares: []uint32{share}}
	for slot := range t.waitsOf(owner) {
		if t.waits.Get(slot).share == share {
			b.waits = append(b.waits, slot)
		}
	}
	t.drop(at, &b)
}

// CloseOwner gives up what an owner holds and waits for in the files that match, as the kernel
// does when a process ends. A nil match means all files, here and below; the name that a match
// gets is valid only during its call.
func (t *Table) CloseOwner(at *Step, o Owner, match func(File) bool) {
	var b belongings
	if owner := t.findOwner(o); owner != 0 {
		t.choose(&b, owner, match)
	}
	t.drop(at, &b)
}

// Close gives up what all owners of a session hold and wait for in the files that match.
func (t *Table) Close(at *Step, session uint64, match func(File) bool) {
	var b belongings
	t.chooseGroup(&b, ofSession(session), match)
	t.drop(at, &b)
}

// Release gives up what belongs to some retained entries in the files that match, all of it
// before anything is granted. It returns how many ranges there were.
func (t *Table) Release(at *Step, entries []uint32, match func(File) bool) int {
	var b belongings
	for _, entry := range slices.Compact(slices.Sorted(slices.Values(entries))) {
		t.chooseGroup(&b, ofEntry(entry), match)
	}
	return t.drop(at, &b)
}

// Cancel withdraws waiting requests of a session, all of them before anything is granted. It
// returns how many of them were waiting.
func (t *Table) Cancel(at *Step, session uint64, ids ...uint64) int {
	var freed []region
	var shares []uint32
	for _, id := range ids {
		if slot := t.findWait(session, id); slot != 0 {
			shares = append(shares, t.waits.Get(slot).share)
			freed = append(freed, t.withdraw([]uint32{slot})...)
		}
	}
	t.finish(at, freed, shares)
	return len(shares)
}

// CancelAll withdraws what all owners of a session wait for in the files that match.
func (t *Table) CancelAll(at *Step, session uint64, match func(File) bool) {
	var b belongings
	for owner := range t.ownersOf(ofSession(session)) {
		t.chooseWaits(&b, owner, match)
	}
	for _, slot := range b.waits {
		b.shares = append(b.shares, t.waits.Get(slot).share)
	}
	t.finish(at, t.withdraw(b.waits), b.shares)
}

// CancelSessions withdraws what some sessions wait for, all of it before anything is granted, and returns those requests.
func (t *Table) CancelSessions(at *Step, sessions []uint64) []WaitState {
	var b belongings
	for _, session := range sessions {
		for owner := range t.ownersOf(ofSession(session)) {
			t.chooseWaits(&b, owner, nil)
		}
	}
	var requests []WaitState
	for _, slot := range b.waits {
		requests = append(requests, t.waits.Get(slot).WaitState)
		b.shares = append(b.shares, t.waits.Get(slot).share)
	}
	t.finish(at, t.withdraw(b.waits), b.shares)
	// The order of owners differs between servers.
	slices.SortFunc(requests, func(a, b WaitState) int { return cmp.Compare(a.Order, b.Order) })
	return requests
}

// EndTurns makes the requests of an owner no longer wait for their turn, and grants what that
// allows. It must be called when an owner that may have such requests gets a lock outside this
// table: requests for that lock would otherwise wait for the turn, too.
func (t *Table) EndTurns(at *Step, o Owner) {
	if owner := t.findOwner(o); owner != 0 {
		t.grantFreed(at, t.endTurns(t.owners.Mut(owner)))
	}
}

// Retain makes what the owners of a session hold in the files that match belong to a retained
// entry: it stays held, and blocks all owners, also those of the session. What they wait for
// there is withdrawn. It returns how many ranges the entry got.
func (t *Table) Retain(at *Step, session uint64, entry uint32, match func(File) bool) int {
	var b belongings
	t.chooseGroup(&b, ofSession(session), match)
	freed := t.withdraw(b.waits)
	ranges := t.heldIn(b.shares)
	t.retainShares(b.shares, session, entry)
	t.finish(at, freed, b.shares)
	return ranges
}

func (t *Table) heldIn(shares []uint32) (ranges int) {
	for _, slot := range shares {
		ranges += int(t.shares.Get(slot).held)
	}
	return ranges
}

// retainShares gives shares of a session to a retained entry without touching their ranges. The shares have no waiting requests,
// and those of one owner are adjacent. An owner that keeps no share is only relabelled.
func (t *Table) retainShares(shares []uint32, session uint64, entry uint32) {
	from, to := t.groups[ofSession(session)], t.groups[ofEntry(entry)]
	isNew := to.Count == 0
	var single []uint32
	for len(shares) > 0 {
		owner := t.shares.Get(shares[0]).owner
		o := t.owners.Mut(owner)
		n := o.shares.Count
		if !isNew || n > len(shares) || t.shares.Get(shares[n-1]).owner != owner {
			single, shares = append(single, shares[0]), shares[1:]
			continue
		}
		t.count(o.Owner, -int(o.held))
		o.Entry = entry
		slab.Unlink(&from.List, &t.owners, (*lockOwner).groupLinks, owner)
		slab.PushBack(&to.List, &t.owners, (*lockOwner).groupLinks, owner)
		from.held, to.held = from.held-int(o.held), to.held+int(o.held)
		shares = shares[n:]
	}
	t.setGroup(ofSession(session), from)
	t.setGroup(ofEntry(entry), to)

	for _, slot := range single {
		if isNew {
			t.moveShare(slot, entry)
		} else {
			t.mergeShare(slot, entry)
		}
	}
}

// moveShare gives a share to an entry that has none of the same owner and file. The owner must keep another one.
func (t *Table) moveShare(slot, entry uint32) {
	s := t.shares.Mut(slot)
	from := t.owners.Mut(s.owner)
	retained := Owner{from.Session, from.Number, entry}
	if s.owner = t.findOwner(retained); s.owner == 0 {
		s.owner = t.makeOwner(retained)
	}
	to := t.owners.Mut(s.owner)
	slab.Unlink(&from.shares, &t.shares, (*share).ownerLinks, slot)
	slab.PushBack(&to.shares, &t.shares, (*share).ownerLinks, slot)
	t.countHeld(from, -int(s.held))
	t.countHeld(to, int(s.held))
}

// mergeShare gives what a share holds to an entry that may have ranges of the same owner and file already: read ranges that overlap or
// touch become one.
func (t *Table) mergeShare(share, entry uint32) {
	change := t.planDrop(share, 0, Max)
	if len(change.removed) == 0 {
		return
	}
	held := make([]RangeState, 0, len(change.removed))
	for _, slot := range change.removed {
		held = append(held, t.stateOf(t.ranges.Get(slot)))
	}
	t.apply(share, &change)

	to := t.ownerOf(share).Owner
	to.Entry = entry
	retained := t.makeShare(to, t.fileOf(t.shares.Get(share).file))
	for _, r := range held {
		change = t.planHold(retained, r)
		t.apply(retained, &change)
	}
}

// drop removes what was chosen, then grants what that allows. It returns how many ranges there
// were.
func (t *Table) drop(at *Step, b *belongings) int {
	freed := t.withdraw(b.waits)
	ranges := t.heldIn(b.shares)
	if !t.releaseLater(at, b.shares, ranges) {
		for _, share := range b.shares {
			change := t.planDrop(share, 0, Max)
			freed = append(freed, t.apply(share, &change)...)
		}
	}
	t.finish(at, freed, b.shares)
	return ranges
}

// withdraw removes waiting requests, and returns where others may have waited for their turn.
func (t *Table) withdraw(waits []uint32) []region {
	freed := make([]region, 0, len(waits))
	for _, slot := range waits {
		w := t.waits.Get(slot)
		freed = append(freed, region{t.shares.Get(w.share).file, w.Start, w.End})
		t.dropWait(slot)
	}
	return freed
}

// finish grants what was made possible, and then removes those of the shares that are empty.
func (t *Table) finish(at *Step, freed []region, shares []uint32) {
	t.grantFreed(at, freed)
	for _, share := range shares {
		t.sweepShare(share)
	}
}
