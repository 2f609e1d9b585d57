package lock

import (
	"cmp"

	"lock_gulmd/proto/names"
)

// QueuedRequests are those that wait on one resource, or one that waits for a byte range.
type QueuedRequests struct {
	Lockspace uint32
	// Count is how many they are, and Oldest when the one whose turn is next was queued, the masters' unix
	// milliseconds.
	Count  int
	Oldest int64
	// Entry is the number of a retained entry that blocks that one, 0 if only sessions do.
	Entry uint32
	// Standby: they wait for the end of a leader. Other requests for the same resource are yielded apart from them.
	Standby bool
}

// WalkQueued calls yield for all requests that wait; of a job, only for its request for the first slot. It looks at resources with
// queued requests only, and works on a clone.
func (t *Table) WalkQueued(yield func(QueuedRequests)) {
	for at := uint32(1); at < t.contentions.End(); at++ {
		c := t.contentions.Get(at)
		first := c.first()
		if first == 0 {
			continue
		}
		l := t.locks.Get(first)
		if l.queue == QueueWaiting && names.IsFurtherSlot(t.nameOf(t.resources.Get(l.resource))) {
			continue
		}
		q := QueuedRequests{Lockspace: t.resources.Get(l.resource).lockspace}
		if len(t.kept) > 0 {
			t.eachHolder(t.resources.Get(l.resource), func(by uint32, holder *lockRecord) bool {
				if holder.entry != 0 && by != first && t.blocksRequest(holder, l, l.requested) {
					q.Entry = holder.entry
				}
				return q.Entry == 0
			})
			t.eachDelegation(c, func(_ uint32, holder *lockRecord) bool {
				q.Entry = cmp.Or(q.Entry, holder.entry)
				return q.Entry == 0
			})
		}
		t.yieldQueued(c, q, yield)
		q.Standby = true
		t.yieldQueued(c, q, yield)
	}

	for w := range t.ranges.Waits() {
		q := QueuedRequests{Lockspace: t.ranges.FileOf(w).Lockspace, Count: 1, Oldest: t.ranges.Request(w).Stamp}
		for by := range t.ranges.Blockers(w) {
			if q.Entry = by.Owner.Entry; q.Entry != 0 || len(t.retained.All()) == 0 {
				break
			}
		}
		yield(q)
	}
}

// yieldQueued completes q with those requests of a resource that match q.Standby, and yields it if there are any.
func (t *Table) yieldQueued(c *contentionRecord, q QueuedRequests, yield func(QueuedRequests)) {
	for _, head := range [...]uint32{c.convertHead, c.waitHead} {
		for slot := head; slot != 0; slot = t.locks.Get(slot).next {
			l := t.locks.Get(slot)
			if standby := t.waitOf(l).owner == names.StandbyOwner; standby != q.Standby {
				continue
			}
			if q.Count == 0 {
				q.Oldest = l.stamp
			}
			q.Count++
		}
	}
	if q.Count > 0 {
		yield(q)
	}
}

// WalkHeld calls yield for the locks that each session holds, and those of each retained entry: one of both
// is 0. Byte ranges are left out. It works on a clone.
func (t *Table) WalkHeld(yield func(s Session, entry uint32, locks int)) {
	for i := range t.sessions {
		yield(t.sessions[i].number, 0, t.sessions[i].granted()-t.spareSlots(&t.sessions[i]))
	}
	for i := range t.kept {
		yield(0, t.kept[i].entry, t.kept[i].locks.count)
	}
}
