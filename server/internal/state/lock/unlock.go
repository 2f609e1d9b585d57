package lock

import "lock_gulmd/server/internal/state/reason"

// UnlockRequest gives up a lock.
type UnlockRequest struct {
	ID    ID
	Flags Flags
	// Value is written with ValBlk if the lock is held in PW or EX; not kept.
	Value []byte
}

// Unlock gives up a lock, which may also be queued: Unlocked, or Refused with NotHeld or
// Invalid. It also acknowledges the end of a request that was denied, or granted if it was
// for a range. With Orphan, a lock that was taken over stays with the node.
func (t *Table) Unlock(s Session, req UnlockRequest) Reply {
	if invariants {
		defer t.mustHold()
	}
	slot := t.findLock(s, req.ID)
	switch {
	case req.Flags&^unlockFlags != 0:
		return refuse(reason.Invalid)
	case slot == 0:
		return t.acknowledge(s, req.ID)
	}

	l := t.locks.Get(slot)
	resource := l.resource
	if req.Flags&l.flags&Orphan != 0 {
		t.leaveToNode(slot)
		t.grant(resource)
		return Reply{Outcome: Unlocked}
	}
	if !t.valueFits(resource, req.Value) {
		return refuse(reason.Invalid)
	}
	if l.queue != QueueWaiting && l.granted >= PW {
		t.writeValue(resource, req.Flags, req.Value)
	}
	t.removeLock(slot)
	t.forgetCoveredValue(resource)
	t.grant(resource)
	t.sweepResource(resource)
	return Reply{Outcome: Unlocked}
}

// Cancel withdraws what a lock waits for. A waiting request goes and the lock
// with it: Cancelled in NL. A conversion goes and the lock stays: Cancelled in
// its old mode. A granted lock is left alone: Granted. Refused with NotHeld. It does the
// same for a request for a range.
func (t *Table) Cancel(s Session, id ID) Reply {
	if invariants {
		defer t.mustHold()
	}
	slot := t.findLock(s, id)
	if slot == 0 {
		return t.cancelRange(s, id)
	}
	l := t.locks.Get(slot)
	held, token := l.granted, l.token
	if l.queue == QueueGranted {
		return Reply{Outcome: Granted, Mode: held, Token: token}
	}
	if l.isTakenOver() {
		held, token = NL, 0
	}
	t.withdraw(slot)
	return Reply{Outcome: Cancelled, Mode: held, Token: token}
}

// isTakenOver reports whether a lock waits for its first grant since its session took it over.
func (l *lockRecord) isTakenOver() bool { return l.queue == QueueConverting && l.flags&Orphan != 0 }

// withdraw takes a queued request back and grants what that allows.
func (t *Table) withdraw(slot uint32) {
	l := t.locks.Get(slot)
	resource := l.resource
	if l.queue == QueueConverting {
		if l.isTakenOver() {
			t.leaveToNode(slot)
		} else {
			t.stopConverting(slot)
		}
		t.grant(resource)
		return
	}
	t.removeLock(slot)
	t.grant(resource)
	t.sweepResource(resource)
}

// stopConverting puts a converting lock back into the granted queue in its old mode. It was
// not asked to give way while it was converting, so all holders are due to be asked again.
func (t *Table) stopConverting(slot uint32) {
	t.dequeue(slot)
	l := t.locks.Mut(slot)
	l.requested = l.granted
	t.enqueue(slot, QueueGranted)
	t.dropContention(l.resource)
	if q := t.resources.Get(l.resource).contention; q != 0 {
		t.contentions.Mut(q).notified = 0
	}
}

// Denial ends what a lock or a request for a range waits for against its session's will.
type Denial struct {
	Session Session
	ID      ID
	// Since is the log index at which the wait began, 0 for any: a decision about one wait
	// must not end another.
	Since  uint64
	Reason reason.Reason
	// Cycle, if not empty, is the deadlock that the denial ends. It is looked at again: if
	// it is not there any more, the wait goes on.
	Cycle []Step
	// Detail says more about it, for people; the session is told.
	Detail string
}

// Deny ends a wait, for a reason: as the victim of a deadlock, or because its timeout has
// passed. The session gets an EventDenied. It reports false if there is no such wait, or no
// such cycle through it.
func (t *Table) Deny(d Denial) bool {
	if invariants {
		defer t.mustHold()
	}
	if t.session(d.Session) == nil || len(d.Cycle) > 0 && !t.confirmCycle(&d) {
		return false
	}
	slot := t.findLock(d.Session, d.ID)
	if slot == 0 {
		return t.denyRange(&d)
	}
	l := t.locks.Get(slot)
	if l.queue == QueueGranted || d.Since != 0 && t.waitOf(l).since != d.Since {
		return false
	}

	resource := l.resource
	if l.flags&NoQueue != 0 {
		t.endUnanswered(slot)
		d.Reason = reason.TryFailed
	}
	t.denyLock(slot, &d)
	t.grant(resource)
	t.sweepResource(resource)
	return true
}

// denyLock ends the wait of a queued request without granting what that allows. A lock that
// was converting stays, in its old mode.
func (t *Table) denyLock(slot uint32, d *Denial) {
	l := t.locks.Mut(slot)
	t.endWait(l.stamp, false)
	event := Event{Session: d.Session, Lock: d.ID, Kind: EventDenied, Mode: l.granted, Reason: d.Reason, Token: l.token, Detail: d.Detail}
	switch {
	case l.isTakenOver():
		event.Mode, event.Token = NL, 0
		t.leaveToNode(slot)
	case l.queue == QueueConverting:
		l.denied = d.Reason
		t.stopConverting(slot)
		t.events = append(t.events, event)
		return
	default:
		t.removeLock(slot)
	}
	t.events = append(t.events, event)
	t.endRequest(d.Session, endedRequest{id: d.ID, why: d.Reason, changed: t.now.index})
}
