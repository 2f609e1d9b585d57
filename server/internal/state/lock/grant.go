package lock

import "cmp"

// hold puts a lock that stands in no queue into the granted one, in the mode that it
// requested; `first` is true if it held nothing before. The value block is read or
// written as value.go says. Callbacks for what is queued are due afterwards.
func (t *Table) hold(slot uint32, first bool, status Status, value []byte) Reply {
	l := t.locks.Mut(slot)
	r := t.resources.Mut(l.resource)
	held := l.granted
	if r.strong&incompatible == 0 && (l.flags&Recovery == 0 || r.heldSet(held)&conflicts[l.requested] == 0) {
		r.countOut(held)
		r.countIn(l.requested)
	} else {
		t.recount(l.resource, slot, l.requested)
	}

	t.lastToken++
	l.granted = l.requested
	l.token = t.lastToken
	l.blocking = 0
	l.status = status
	l.denied = 0
	read, valid := t.useValue(l, first, held, value)
	t.enqueue(slot, QueueGranted)
	if first && l.wait != 0 {
		t.endTurns(l)
	}
	return Reply{Outcome: Granted, Mode: l.granted, Status: status | valid, Token: l.token, Value: read}
}

// grant grants what can be granted now of the queued requests of a resource. Then the
// holders are asked to give way to what is still queued: not before, or one would be asked
// for a request that is granted in the same step.
func (t *Table) grant(resource uint32) {
	since := t.lastToken
	t.grantQueued(resource, false)
	t.sendCallbacks(resource, since)
}

// grantTouched grants what became possible on resources that lost locks or requests, in
// that order, and forgets those that are empty. A resource may be named twice.
func (t *Table) grantTouched(resources []uint32) {
	for _, r := range resources {
		if t.resources.Get(r).lockspace == 0 {
			continue // named before, and forgotten then
		}
		t.grant(r)
		t.sweepResource(r)
	}
}

// grantQueued grants queued requests, conversions only if asked so, until none can be. Its
// work is proportional to what it grants.
func (t *Table) grantQueued(resource uint32, conversionsOnly bool) {
	for t.resources.Get(resource).contention != 0 {
		c := t.nextGrantable(resource, conversionsOnly)
		if c.slot == 0 {
			return
		}

		l := t.locks.Mut(c.slot)
		first := l.queue == QueueWaiting
		t.countBypass(c.slot, l)
		t.endWait(l.stamp, true)
		t.dequeue(c.slot)
		t.dropContention(resource)
		l.requested = c.mode
		reply := t.hold(c.slot, first, c.status, nil)
		t.events = append(t.events, Event{
			Session: l.session, Lock: l.id, Kind: EventGranted, Mode: reply.Mode, Status: reply.Status, Token: reply.Token,
			Value: reply.Value,
		})
		if l.flags&Cached == 0 {
			t.endTries(c.slot)
		}
	}
}

// nextGrantable returns the queued request that is granted next, with slot 0 if none can
// be: Recovery requests that come before all others, then the first conversion or, once
// there is none, the first waiting request, then one that ignores the order.
func (t *Table) nextGrantable(resource uint32, conversionsOnly bool) candidate {
	if c := t.nextRecovery(resource, conversionsOnly); c.slot != 0 {
		return c
	}

	q := t.contentions.Get(t.resources.Get(resource).contention)
	waitHead := q.waitHead
	if conversionsOnly {
		waitHead = 0
	}
	head := cmp.Or(q.convertHead, waitHead)
	if head == 0 {
		return candidate{}
	}
	if c := t.queuedCandidate(head); t.canGrant(resource, &c) == noObstacle {
		return c
	}
	return t.nextUnordered(resource, [2]uint32{q.convertHead, waitHead})
}

// nextUnordered returns the first queued request with NoOrder that can be granted. It looks
// at no more requests than may be bypassed: what is further behind has to come nearer first.
func (t *Table) nextUnordered(resource uint32, heads [2]uint32) candidate {
	q := t.contentions.Get(t.resources.Get(resource).contention)
	if q.unordered == 0 || !t.mayBypass(q) {
		return candidate{}
	}
	if t.resources.Get(resource).strong == 1<<EX && q.wanted[NL] == 0 {
		return candidate{} // EX leaves no mode to any of them: no look at each
	}

	places := t.maxBypass()
	for _, slot := range heads {
		for ; slot != 0 && places > 0; places-- {
			l := t.locks.Get(slot)
			if l.flags&NoOrder != 0 {
				if c := t.queuedCandidate(slot); t.canGrant(resource, &c) == noObstacle {
					return c
				}
			}
			slot = l.next
		}
	}
	return candidate{}
}

// countBypass counts a queued request that is about to be granted before earlier ones. A
// waiting request that obeys the order ends the count: it had its turn.
func (t *Table) countBypass(slot uint32, l *lockRecord) {
	q := t.ensureContention(l.resource)
	switch {
	case slot != q.first():
		if l.flags&Recovery == 0 || !t.hasPassable(l.resource) {
			q.bypasses++
		}
	case l.queue == QueueWaiting && l.flags&(NoOrder|HeadQue) == 0:
		q.bypasses = 0
	}
}
