package lock

import (
	"slices"

	"lock_gulmd/proto/names"
)

// What operators are shown differs from what counts at a limit: a waiting request is no lock, and a job counts once, however many slots
// it awaits or holds. Nothing here decides anything, and all of it works on a clone.

// countWaiting counts a request of the waiting queue in, with 1, or out, with -1. Its session has counted it as a lock.
func (t *Table) countWaiting(l *lockRecord, by int) {
	t.waiting += by
	r, o := t.resources.Get(l.resource), t.session(l.session)
	o.bySpace[o.findSpace(r.lockspace)].waiting += int32(by)
	if names.IsFurtherSlot(t.nameOf(r)) {
		t.slotWaits += by
	}
}

// Shown returns how many locks are held or retained, and how many requests wait. Byte ranges are left out.
func (t *Table) Shown() (locks, waiters int) {
	locks = t.locks.Used() - t.waiting
	for i := range t.sessions {
		locks -= t.spareSlots(&t.sessions[i])
	}
	return locks, t.waiting - t.slotWaits + t.converting
}

// Granted returns how many locks a session holds.
func (t *Table) Granted(s Session) int {
	if o := t.session(s); o != nil {
		return o.granted() - t.spareSlots(o)
	}
	return 0
}

func (o *session) granted() int {
	n := o.locks.count
	for _, in := range o.bySpace {
		n -= int(in.waiting)
	}
	return n
}

// spareSlots returns how many slots a job holds beyond one, since it was stopped while it waited for all. Those are the first locks of
// its session, so for other sessions it looks at two locks.
func (t *Table) spareSlots(o *session) int {
	if o.granted() < 2 {
		return 0
	}
	first := t.resources.Get(t.locks.Get(o.locks.head).resource)
	job, _ := names.SlotOf(string(t.nameOf(first)))
	var seen [names.MaxSlots + 1]bool
	held := 0
	for at := o.locks.head; at != 0; at = t.locks.Get(at).after {
		l := t.locks.Get(at)
		r := t.resources.Get(l.resource)
		name, slot := names.SlotOf(string(t.nameOf(r)))
		if name != job || r.lockspace != first.lockspace || seen[slot] {
			break
		}
		if seen[slot] = true; l.queue != QueueWaiting {
			held++
		}
	}
	return max(0, held-1)
}

// UnshownIn returns how many of the locks that HeldIn counts are waiting requests or spare slots.
func (t *Table) UnshownIn(s Session, lockspace uint32) int {
	o := t.session(s)
	if o == nil {
		return 0
	}
	at := o.findSpace(lockspace)
	if at < 0 {
		return 0
	}
	n := int(o.bySpace[at].waiting)
	if t.resources.Get(t.locks.Get(o.locks.head).resource).lockspace == lockspace {
		n += t.spareSlots(o)
	}
	return n
}

// WalkOwned is WalkWaits for the resources with a lock or request of some owners: sessions, and retained entries of sessions. It looks
// at no other lock.
func (t *Table) WalkOwned(most int, owns func(s Session, entry, lockspace uint32) bool, yield func(*View) bool) {
	var found []uint32
	add := func(list *lockList, wanted func(lockspace uint32) bool) {
		for slot := list.head; slot != 0; slot = t.locks.Get(slot).after {
			if resource := t.locks.Get(slot).resource; wanted(t.resources.Get(resource).lockspace) {
				found = append(found, resource)
			}
		}
	}
	for i := range t.sessions {
		o := &t.sessions[i]
		wanted := func(lockspace uint32) bool { return owns(o.number, 0, lockspace) }
		if slices.ContainsFunc(o.bySpace, func(in spaceLocks) bool { return wanted(in.lockspace) }) {
			add(&o.locks, wanted)
		}
	}
	for i := range t.kept {
		if e := t.retained.Get(t.kept[i].entry); owns(Session(e.Session), e.Number, e.Lockspace) {
			add(&t.kept[i].locks, func(uint32) bool { return true })
		}
	}

	slices.Sort(found)
	var v View
	for _, resource := range slices.Compact(found) {
		if !yield(t.viewOf(resource, most, &v)) {
			return
		}
	}
}
