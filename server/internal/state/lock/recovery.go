package lock

import "lock_gulmd/server/internal/state/reason"

// A request with Recovery (GULM: NoExp) is made to recover what a failed node left: it is
// granted beside retained locks that wait for that recovery only, and is blocked by all
// others like any request.
//
// While a resource has such retained locks, its Recovery requests come before all others,
// in order of arrival: the others may be waiting for the retained locks, and these for
// nothing but the recovery that is under way. That does not count as bypassing, for it must
// not end before the retained locks are released.
//
// A resource then has holders of incompatible modes, one of each such pair being retained.
// The counted modes cannot say how many hold PW or EX then, so those are counted again
// whenever a holder comes or goes (recount).

// passable reports whether Recovery requests are granted in spite of a lock.
func (t *Table) passable(l *lockRecord) bool {
	return l.entry != 0 && t.retained.Get(l.entry).Passable()
}

// hasPassable reports whether a resource has retained locks that Recovery requests pass, or may have had
// some that are lost.
func (t *Table) hasPassable(resource uint32) bool {
	if t.retained.HasLost(t.resources.Get(resource).lockspace) {
		return true
	}
	if len(t.kept) == 0 {
		return false
	}
	return !t.eachWith(resource, QueueGranted, isRetained, func(_ uint32, l *lockRecord) bool { return !t.passable(l) })
}

// recoveryFirst reports whether a request with these flags is in the queue of its own that
// Recovery requests have on a resource.
func (t *Table) recoveryFirst(resource uint32, flags Flags) bool {
	return flags&Recovery != 0 && t.hasPassable(resource)
}

// firstRecovery returns the first request with Recovery in the queue that has this head, 0 if there is none. The head may be 0.
func (t *Table) firstRecovery(head uint32) (first uint32) {
	if head == 0 {
		return 0
	}
	t.eachWith(t.locks.Get(head).resource, t.locks.Get(head).queue, isRecovering, func(slot uint32, l *lockRecord) bool {
		if l.flags&Recovery != 0 {
			first = slot
		}
		return first == 0
	})
	return first
}

// nextRecovery returns the Recovery request that comes before all other queued ones, if it
// can be granted, slot 0 else; waiting ones only if conversions are not asked for.
func (t *Table) nextRecovery(resource uint32, conversionsOnly bool) candidate {
	q := t.contentions.Get(t.resources.Get(resource).contention)
	if q.recovery == 0 || !t.hasPassable(resource) {
		return candidate{}
	}
	slot := t.firstRecovery(q.convertHead)
	if slot == 0 && !conversionsOnly {
		slot = t.firstRecovery(q.waitHead)
	}
	if slot == 0 {
		return candidate{}
	}
	c := t.queuedCandidate(slot)
	if t.canGrant(resource, &c) != noObstacle {
		return candidate{}
	}
	return c
}

// passedResources returns the resources on which queued Recovery requests may pass the locks
// of some retained entries.
func (t *Table) passedResources(entries []uint32) []uint32 {
	var passed []uint32
	for _, entry := range entries {
		for slot := t.keptBy(entry).head; slot != 0; slot = t.locks.Get(slot).after {
			resource := t.locks.Get(slot).resource
			if q := t.resources.Get(resource).contention; q != 0 && t.contentions.Get(q).recovery > 0 {
				passed = append(passed, resource)
			}
		}
	}
	return passed
}

// releaseMode counts out what a lock holds that stands in a queue. Which modes are incompatible
// does not change as long as another lock shares the mode.
func (t *Table) releaseMode(slot uint32) {
	l := t.locks.Get(slot)
	r := t.resources.Mut(l.resource)
	shared := l.granted == NL || l.granted <= PR && r.shared[l.granted-CR] > 1
	if shared || r.strong&incompatible == 0 {
		r.countOut(l.granted)
	} else {
		t.recount(l.resource, slot, NL)
	}
}

// recount counts the holders of a resource again, one of which is about to hold `mode`. Those of shared modes may be many, and their counts
// are exact, so it looks only at the others.
func (t *Table) recount(resource, slot uint32, mode Mode) {
	counted := resourceRecord{shared: t.resources.Get(resource).shared}
	counted.countOut(t.locks.Get(slot).granted)
	if held := counted.heldSet(NL); held.has(CW) && held.has(PR) {
		counted.strong = incompatible
	}
	counted.countAny(mode)
	t.eachHolderWith(resource, heldIn(1<<PW|1<<EX), func(other uint32, l *lockRecord) bool {
		if other != slot && l.granted >= PW {
			counted.countAny(l.granted)
		}
		return true
	})
	r := t.resources.Mut(resource)
	r.shared = counted.shared
	r.strong = counted.strong
}

// EndRecovery is for a session that may not pass retained locks in a lockspace any more:
// its queued Recovery requests there are denied for why, all of them before anything is
// granted. One that stayed could be granted beside retained locks later.
func (t *Table) EndRecovery(s Session, lockspace uint32, why reason.Reason) {
	if invariants {
		defer t.mustHold()
	}
	o := t.session(s)
	if o == nil || t.recovering == 0 { // without a walk over the session's locks
		return
	}

	var touched []uint32
	for slot := o.locks.head; slot != 0; {
		l := t.locks.Get(slot)
		next := l.after
		if l.queue != QueueGranted && l.flags&Recovery != 0 && t.resources.Get(l.resource).lockspace == lockspace {
			touched = append(touched, l.resource)
			t.denyLock(slot, &Denial{Session: s, ID: l.id, Reason: why})
		}
		slot = next
	}

	t.grantTouched(touched)
}
