package lock

import "lock_gulmd/server/internal/state/reason"

// ConvertRequest changes the mode of a lock.
type ConvertRequest struct {
	ID    ID
	Mode  Mode
	Flags Flags
	// Value is written if the table of value.go says so; not kept.
	Value []byte
	// WaitOptions with an Owner give the lock to that owner of the session.
	WaitOptions
}

// queCvtModes holds, for each held mode, the modes to which a conversion may be queued with
// QueCvt: those that claim more.
var queCvtModes = [modes]modeSet{
	NL: 1<<CR | 1<<CW | 1<<PR | 1<<PW | 1<<EX,
	CR: 1<<CW | 1<<PR | 1<<PW | 1<<EX,
	CW: 1<<PR | 1<<PW | 1<<EX,
	PR: 1<<CW | 1<<PW | 1<<EX,
	PW: 1 << EX,
	EX: 0,
}

// Convert changes the mode of a granted lock: Granted, Queued (the lock keeps
// its mode, or NL if that was Demoted, until an EventGranted or EventDenied), or
// Refused with NotHeld, Busy, Invalid, TryFailed, Deadlock, or a limit (rejectsPersistence), which leaves the
// lock as it was.
func (t *Table) Convert(s Session, req ConvertRequest) Reply {
	if invariants {
		defer t.mustHold()
	}
	slot := t.findLock(s, req.ID)
	if slot != 0 && t.resources.Get(t.locks.Get(slot).resource).role == RoleDelegation {
		return t.convertDelegation(slot, &req)
	}
	mayWait := t.waitsForReports(&req.Flags)
	if why := t.checkConvert(slot, &req); why != reason.None {
		return refuse(why)
	}

	resource := t.locks.Get(slot).resource
	if t.releasing > 0 {
		t.releaseDue(resource)
	}
	t.endTriesBeforeUpgrade(slot, req.Mode)
	since := t.lastToken
	c := candidate{slot: slot, mode: req.Mode, flags: req.Flags, isNew: true}
	switch t.canGrant(resource, &c) {
	case noObstacle:
		return t.convertInPlace(&c, &req, since)
	case unreported:
		if !mayWait {
			t.recall(resource)
			return refuse(reason.TryFailed)
		}
		return t.convertAfterReports(&c, &req)
	}
	if req.Flags&NoQueue != 0 && t.awaitsAnswer(resource, &c) && !t.conversionDeadlock(slot) {
		req.awaitAnswer()
	} else if req.Flags&NoQueue != 0 {
		if req.Flags&NoQueueBast != 0 {
			t.askForTry(resource, req.Mode, slot)
			t.recall(resource)
		}
		return refuse(reason.TryFailed)
	}

	deadlock := t.conversionDeadlock(slot)
	if deadlock && req.Flags&ConvDeadlk != 0 {
		t.demote(slot)
		c.status = Demoted
		t.grantQueued(resource, true)
		if t.canGrant(resource, &c) == noObstacle {
			return t.convertInPlace(&c, &req, since)
		}
		deadlock = t.conversionDeadlock(slot)
	} else if deadlock && req.Flags&NoDlckWt == 0 {
		return refuse(reason.Deadlock)
	}
	t.queueConversion(&c, &req, since, deadlock)
	return Reply{Outcome: Queued, Mode: req.Mode}
}

func (t *Table) checkConvert(slot uint32, req *ConvertRequest) reason.Reason {
	if slot == 0 {
		return reason.NotHeld
	}
	l := t.locks.Get(slot)
	switch {
	case req.Mode >= modes || req.Flags&^convertFlags != 0 || !req.matches(req.Flags):
		return reason.Invalid
	case req.Flags&ConvDeadlk != 0 && req.Flags&NoQueue != 0:
		return reason.Invalid
	case req.Flags&QueCvt != 0 && !queCvtModes[l.granted].has(req.Mode):
		return reason.Invalid
	case !t.valueFits(l.resource, req.Value):
		return reason.Invalid
	case l.queue != QueueGranted:
		return reason.Busy
	}
	return t.rejectsPersistence(l, req)
}

// convertInPlace grants a conversion, and then what it allows.
func (t *Table) convertInPlace(c *candidate, req *ConvertRequest, since uint64) Reply {
	t.dequeue(c.slot)
	t.setWait(c.slot, WaitOptions{Owner: req.Owner})
	l := t.locks.Mut(c.slot)
	l.requested = c.mode
	l.flags = c.flags | l.flags&keptFlags
	reply := t.hold(c.slot, false, c.status, req.Value)

	t.grantQueued(l.resource, false)
	t.sendCallbacks(l.resource, since)
	return reply
}

// queueConversion makes a conversion wait; since is the newest token before the request.
func (t *Table) queueConversion(c *candidate, req *ConvertRequest, since uint64, deadlock bool) {
	t.dequeue(c.slot)
	l := t.locks.Mut(c.slot)
	l.denied = reason.None
	l.requested = req.Mode
	l.status = c.status
	l.flags = req.Flags | l.flags&keptFlags
	t.setWait(c.slot, req.WaitOptions)
	t.enqueue(c.slot, QueueConverting)

	if c.status == Demoted {
		t.grantQueued(l.resource, false) // those that need not wait behind it
		t.sendCallbacks(l.resource, since)
	}
	t.askHolders(l.resource, req.Mode, c.slot)
	t.recall(l.resource)
	if deadlock {
		t.ask(c.slot, req.Mode) // NoDlckWt: its holder is asked to resolve the deadlock
	}
}

// demote lets go of the mode of a granted lock that is about to wait.
func (t *Table) demote(slot uint32) {
	t.releaseMode(slot)
	l := t.locks.Mut(slot)
	if l.granted >= PW && t.level >= lostWriteLevel {
		t.invalidateValue(l.resource)
	}
	l.granted = NL
	l.requested = NL
	l.status = Demoted
	l.changed = t.now.index
	t.noteTraits(slot)
}

// conversionDeadlock reports whether a queued conversion waits for this lock to
// weaken. This one would be queued behind it, and conversions are granted from
// the head only: neither could ever be granted, in any mode. The
// DLM says so too of one that NoOrder or HeadQue would help.
func (t *Table) conversionDeadlock(slot uint32) bool {
	l := t.locks.Get(slot)
	at := t.resources.Get(l.resource).contention
	return at != 0 && countedModes(&t.contentions.Get(at).convertTo)&conflicts[l.granted] != 0
}

// behindConversion reports whether a conversion waits for a queued one to weaken, so that
// HeadQue must not put it before that.
func (t *Table) behindConversion(slot uint32) bool {
	l := t.locks.Get(slot)
	at := t.resources.Get(l.resource).contention
	return at != 0 && countedModes(&t.contentions.Get(at).convertFrom)&conflicts[l.requested] != 0
}
