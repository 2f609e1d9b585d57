package lock

import (
	"cmp"
	"maps"
	"slices"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// end removes locks from their sessions or entries without their doing.
func (n *naive) end(locks []*naiveLock) (touched []*naiveResource) {
	for _, l := range locks {
		n.revoke(l)
		n.remove(l)
		touched = append(touched, l.resource)
	}
	return touched
}

// retain hands what a session holds in matching places to entries, one for each lockspace. It
// returns where something may be granted, and how many locks and ranges there are.
func (n *naive) retain(s Session, entryFor func(*SpaceState) retained.Entry, locks []*naiveLock, match func(byterange.File) bool) ([]*naiveResource, int) {
	entries := map[*SpaceState]uint32{}
	entryIn := func(sp *SpaceState) uint32 {
		if entries[sp] == 0 {
			e := entryFor(sp)
			e.Lockspace, e.Policy, e.NodeID, e.Session = sp.Number, sp.Policy, n.sessions[s], uint64(s)
			entries[sp] = n.entries.Add(e)
		}
		return entries[sp]
	}

	held := 0
	var touched []*naiveResource
	for _, l := range locks {
		touched = append(touched, l.resource)
		if l.Queue != QueueGranted {
			n.withdraw(l)
		}
		if l.Token == 0 {
			continue
		}
		held++
		l.Entry = entryIn(l.resource.space)
		l.Blocking, l.Status, l.Denied, l.WaitOptions = 0, 0, 0, WaitOptions{}
		if n.entryOf(l).Until != retained.Adoption || n.level >= 3 {
			n.revoke(l)
		}
	}
	for _, sp := range n.spaces {
		inSpace := func(f byterange.File) bool { return f.Lockspace == sp.Number && match(f) }
		if match != nil && n.joined(s, sp.Number) && n.ranges.Has(uint64(s), inSpace) {
			n.changeRanges(func(at *byterange.Step) { held += n.ranges.Retain(at, uint64(s), entryIn(sp), inSpace) })
		}
	}
	return touched, held
}

func (n *naive) Fail(id member.NodeID, journalOf func(uint32) int) {
	for _, l := range n.locks {
		if e := n.entryOf(l); e != nil && e.Node == id.Node && e.Until == retained.Adoption {
			n.revoke(l)
		}
	}
	n.entries.Fail(id.Node, journalOf)

	var touched []*naiveResource
	for _, s := range slices.Sorted(maps.Keys(n.sessions)) {
		if n.sessions[s] != id {
			continue
		}
		more, _ := n.retain(s, func(sp *SpaceState) retained.Entry {
			e := retained.Entry{JID: journalOf(sp.Number), Until: sp.Policy.OnFailure()}
			if e.JID != retained.NoJournal {
				e.Until |= retained.Journal
			}
			return e
		}, n.locksOf(s, 0), func(byterange.File) bool { return true })
		touched = append(touched, more...)
	}
	n.grantAll(touched...)
	n.forgetEntries()
}

func (n *naive) Withdraw(s Session, lockspace uint32, mask []byte, jid int) int {
	e := retained.Entry{JID: jid, Until: retained.Journal}
	if jid == retained.NoJournal {
		e.Until = retained.Drop
	}
	locks := slices.DeleteFunc(n.locksOf(s, 0), func(l *naiveLock) bool {
		return l.resource.Lockspace != lockspace || !naiveMatch(mask, l.resource.Name)
	})
	touched, held := n.retain(s, func(*SpaceState) retained.Entry { return e }, locks, func(f byterange.File) bool {
		return f.Lockspace == lockspace && naiveMatch(mask, f.Name)
	})
	n.grantAll(touched...)
	n.forgetEntries()
	return held
}

func naiveMatch(mask, name []byte) bool {
	for i, b := range mask {
		if i >= len(name) || b != 0xff && b != name[i] {
			return false
		}
	}
	return true
}

func (n *naive) Close(s Session) {
	if _, open := n.sessions[s]; !open {
		return
	}
	// Locks go one after the other, and only then something is granted.
	var touched []*naiveResource
	var orphans []*naiveLock
	for _, l := range n.locksOf(s, 0) {
		touched = append(touched, l.resource)
		if l.Flags&Persistent != 0 && l.Token != 0 {
			orphans = append(orphans, l)
		} else {
			n.end([]*naiveLock{l})
		}
	}
	n.leaveToNode(s, orphans)
	n.grantAll(touched...)
	n.changeRanges(func(at *byterange.Step) { n.ranges.Close(at, uint64(s), nil) })

	n.ended = slices.DeleteFunc(slices.Clone(n.ended), func(e EndedState) bool { return e.Session == s })
	delete(n.sessions, s)
	for _, sp := range n.spaces {
		n.leave(s, sp)
	}
	n.sweep()
}

// leaveToNode makes locks of a session orphans of its node.
func (n *naive) leaveToNode(s Session, locks []*naiveLock) []*naiveResource {
	touched, _ := n.retain(s, func(*SpaceState) retained.Entry {
		return retained.Entry{JID: retained.NoJournal, Until: retained.Adoption}
	}, locks, nil)
	return touched
}

func (n *naive) leave(s Session, sp *SpaceState) {
	if i := slices.Index(sp.Members, s); i >= 0 {
		sp.Members = slices.Delete(sp.Members, i, i+1)
		sp.Generation++
	}
}

func (n *naive) Leave(s Session, number uint32, force bool) Reply {
	if !n.joined(s, number) {
		return refuse(reason.NoLockspace)
	}
	here := slices.DeleteFunc(n.locksOf(s, 0), func(l *naiveLock) bool { return l.resource.Lockspace != number })
	if !force && (len(here) > 0 || n.ranges.Has(uint64(s), inLockspace(number))) {
		return refuse(reason.InUse)
	}
	n.grantAll(n.end(here)...)
	n.changeRanges(func(at *byterange.Step) { n.ranges.Close(at, uint64(s), inLockspace(number)) })
	n.leave(s, n.space(number))
	n.sweep()
	return Reply{Outcome: Left}
}

// release removes what matching entries hold on names that match a mask.
func (n *naive) release(which func(*retained.Entry) bool, mask []byte) int {
	var entries []uint32
	var locks []*naiveLock
	for _, e := range n.entries.All() {
		if !which(&e) {
			continue
		}
		entries = append(entries, e.Number)
		for _, l := range n.locksOf(0, e.Number) {
			if naiveMatch(mask, l.resource.Name) {
				locks = append(locks, l)
			}
		}
	}

	var touched []*naiveResource
	for _, l := range locks {
		if n.entryOf(l).Until == retained.Adoption {
			n.revoke(l) // others were when they were retained
		}
		n.remove(l)
		touched = append(touched, l.resource)
	}
	count := len(locks)
	n.changeRanges(func(at *byterange.Step) {
		count += n.ranges.Release(at, entries, func(f byterange.File) bool { return naiveMatch(mask, f.Name) })
	})
	n.grantAll(touched...)
	n.forgetEntries()
	return count
}

// after notes an event, and releases what waits for nothing more. Requests for a recovery are
// granted where the event lets them pass retained locks.
func (n *naive) after(event func(*retained.Table)) string {
	passed := map[uint32]bool{}
	for _, e := range n.entries.All() {
		passed[e.Number] = e.Passable()
	}
	event(n.entries)
	n.release(func(e *retained.Entry) bool { return e.Until == 0 }, nil)

	byEntry := slices.Clone(n.locks)
	slices.SortStableFunc(byEntry, func(a, b *naiveLock) int { return cmp.Compare(a.Entry, b.Entry) })
	for _, l := range byEntry {
		isRecovery := func(q *naiveLock) bool { return q.Flags&Recovery != 0 }
		if l.Entry != 0 && !passed[l.Entry] && n.entryOf(l).Passable() && slices.ContainsFunc(l.resource.queued(), isRecovery) {
			n.grantAll(l.resource)
		}
	}
	return ""
}

func (n *naive) Purge(node string, from Session) int {
	return n.release(func(e *retained.Entry) bool {
		return e.Until == retained.Adoption && e.Node == node && (from == 0 || e.Session == uint64(from))
	}, nil)
}

func (n *naive) Drop(lockspace uint32, node string, mask []byte) int {
	return n.release(func(e *retained.Entry) bool {
		return e.Until == retained.Drop && e.Lockspace == lockspace && (node == "" || e.Node == node)
	}, mask)
}

// forgetEntries removes entries that hold nothing and say nothing about a journal that a newer
// one does not say.
func (n *naive) forgetEntries() {
	all := slices.Clone(n.entries.All())
	isEmpty := func(e *retained.Entry) bool {
		if len(n.locksOf(0, e.Number)) > 0 || n.ranges.HeldByEntry(e.Number) > 0 {
			return false
		}
		return e.Until&retained.Journal == 0 || slices.ContainsFunc(all, func(o retained.Entry) bool {
			same := o.Lockspace == e.Lockspace && o.JID == e.JID && o.Node == e.Node && o.Replayer == e.Replayer
			return o.Number > e.Number && same && e.Until&^o.Until == 0
		})
	}
	var empty []uint32
	for i := range all {
		if isEmpty(&all[i]) {
			empty = append(empty, all[i].Number)
		}
	}
	n.entries.Remove(empty)
	n.sweep()
}

func (n *naive) EndRecovery(s Session, lockspace uint32, why reason.Reason) {
	var denied []*naiveLock
	var touched []*naiveResource
	for _, l := range n.locksOf(s, 0) {
		if l.Queue != QueueGranted && l.Flags&Recovery != 0 && l.resource.Lockspace == lockspace {
			n.deny(l, why)
			denied = append(denied, l)
			touched = append(touched, l.resource)
		}
	}
	n.grantAll(touched...)
	for _, l := range denied {
		if l.Queue == QueueGranted {
			n.askForQueued(l)
		}
	}
}

func (n *naive) RaiseLevel(level uint32) {
	n.level = level
	for _, l := range n.locks {
		if level == 3 && l.Entry != 0 && (l.resource.Value == nil || n.entryOf(l).Until == retained.Adoption) {
			n.revoke(l)
		}
	}
}
