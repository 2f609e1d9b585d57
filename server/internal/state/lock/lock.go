package lock

import (
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// LockRequest asks for a new lock.
type LockRequest struct {
	// ID is the session's number for the lock; it must not be in use.
	ID ID
	// Lockspace is a number from Join.
	Lockspace uint32
	// Name of the resource, 1 to MaxName bytes; not kept.
	Name  []byte
	Mode  Mode
	Flags Flags
	WaitOptions
	// Value is the value block of a Report; not kept.
	Value []byte
}

// Lock makes a lock: Granted, Queued (an EventGranted or EventDenied follows), or Refused
// with TryFailed, Invalid, NoSession, NoLockspace, MaxLocks or MaxResources, which leaves nothing behind.
// With Orphan it takes an orphan over: Granted, or Refused with NotHeld if there is none of
// that name, TryFailed if there is one in another mode.
func (t *Table) Lock(s Session, req LockRequest) Reply {
	if invariants {
		defer t.mustHold()
	}
	o := t.session(s)
	switch {
	case req.Flags&Delegation != 0 && t.level >= inodeLevel:
		return t.delegateInodes(o, &req)
	case req.Flags&Report != 0 && t.level >= inodeLevel:
		return t.report(o, &req)
	}
	mayWait := t.waitsForReports(&req.Flags)
	if why := t.checkLock(o, &req); why != reason.None {
		return refuse(why)
	}
	if req.Flags&Orphan != 0 {
		return t.adoptOrphan(o, &req)
	}
	if o.successor != "" {
		if reply, adopted := t.succeed(o, &req); adopted {
			return reply
		}
	}
	if !mayWait && t.recallForTry(req.Lockspace, req.Name) {
		return refuse(reason.TryFailed)
	}
	return t.makeLock(o, &req)
}

// makeLock is Lock for a valid request that takes no lock over.
func (t *Table) makeLock(o *session, req *LockRequest) Reply {
	resource := t.findResource(req.Lockspace, req.Name)
	if t.releasing > 0 && resource != 0 {
		t.releaseDue(resource)
		resource = t.findResource(req.Lockspace, req.Name)
	}
	c := candidate{mode: req.Mode, flags: req.Flags, isNew: true}
	free := !t.mayBeLost(req.Lockspace, NL, req.Mode, req.Flags)
	if resource != 0 {
		free = t.canGrant(resource, &c) == noObstacle
	}
	role := RoleOrdinary
	switch {
	case resource != 0 && t.resources.Get(resource).role == RoleDelegation:
		return refuse(reason.Invalid)
	case t.isCovered(req.Lockspace, resource, req.Name):
		in, _, _ := placeOf(req.Lockspace, 0, req.Name)
		if role, free = RoleCovered, free && t.isShared(t.delegations[in], c.mode); req.Flags&Expedite != 0 {
			req.Flags |= NoOrder // it waits for the reports only
		}
	case free || req.Flags&NoQueue == 0:
	case t.awaitsAnswer(resource, &c):
		req.awaitAnswer()
	default:
		if req.Flags&NoQueueBast != 0 && resource != 0 {
			t.askForTry(resource, req.Mode, 0)
		}
		return refuse(reason.TryFailed)
	}
	if resource == 0 {
		if t.rejectsResource(o, req.Flags, req.Lockspace) {
			return refuse(reason.MaxResources)
		}
		resource = t.addResource(req.Lockspace, req.Name, role)
	}

	slot, l := t.newLock(o, req.ID, resource)
	l.flags = req.Flags
	l.requested = c.mode
	if free {
		t.setWait(slot, WaitOptions{Owner: req.Owner})
		t.countNewBypass(resource, req.Flags)
		return t.hold(slot, true, c.status, nil)
	}
	t.setWait(slot, req.WaitOptions)
	t.enqueue(slot, QueueWaiting)
	t.askHolders(resource, req.Mode, slot)
	t.recall(resource)
	return Reply{Outcome: Queued, Mode: req.Mode}
}

func (t *Table) checkLock(o *session, req *LockRequest) reason.Reason {
	switch {
	case o == nil:
		return reason.NoSession
	case req.ID == 0 || req.Mode >= modes || checkName(req.Name, MaxName) != reason.None:
		return reason.Invalid
	case req.Flags&^lockFlags != 0 || !req.matches(req.Flags):
		return reason.Invalid
	case req.Flags&Expedite != 0 && (req.Mode != NL || req.Flags&NoQueue != 0):
		return reason.Invalid
	case t.inUse(o, req.ID):
		return reason.Invalid
	case !t.joined(req.Lockspace, o.number):
		return reason.NoLockspace
	case req.Flags&Orphan == 0 && t.rejectsLock(o, req.Flags):
		return reason.MaxLocks
	}
	return reason.None
}

// countNewBypass counts a new request that is granted although others are queued. It has
// not been asked to give way to them: that is due when a lock goes or weakens the next
// time, as in the DLM.
func (t *Table) countNewBypass(resource uint32, flags Flags) {
	if t.resources.Get(resource).contention == 0 || flags&Expedite != 0 { // NL blocks nothing
		return
	}
	q := t.ensureContention(resource)
	q.notified = 0
	if flags&Recovery == 0 || !t.hasPassable(resource) {
		q.bypasses++
	}
}

// adoptOrphan gives an orphan of the session's node to the session, which is asked to give
// way to what is queued.
func (t *Table) adoptOrphan(o *session, req *LockRequest) Reply {
	why := reason.NotHeld
	for _, slot := range t.orphansOf(o, req) {
		l := t.locks.Get(slot)
		if t.retained.Get(l.entry).Successor != "" {
			continue
		}
		if l.granted != req.Mode {
			why = reason.TryFailed
			continue
		}
		t.adopt(o, slot, req)
		return t.readAdopted(slot, req.Flags, Reply{Outcome: Granted, Mode: l.granted, Token: l.token})
	}
	return refuse(why)
}

// succeed gives a session the lock that an earlier one left to it, in the requested mode, and
// reports whether there was one. A stronger mode may have to wait. If it is refused, or the wait ends without a
// grant, the lock stays with the node.
func (t *Table) succeed(o *session, req *LockRequest) (Reply, bool) {
	for _, slot := range t.orphansOf(o, req) {
		l := t.locks.Get(slot)
		if t.retained.Get(l.entry).Successor != o.successor {
			continue
		}
		t.adopt(o, slot, req)
		flags := req.Flags & convertFlags &^ Persistent
		if t.level >= lostWriteLevel {
			flags &^= ValBlk | IvValBlk // a conversion from PW or EX would write
		}
		reply := t.Convert(o.number, ConvertRequest{ID: req.ID, Mode: req.Mode, Flags: flags, WaitOptions: req.WaitOptions})
		t.locks.Mut(slot).flags |= Orphan
		if reply.Outcome == Refused {
			t.leaveToNode(slot)
		}
		return t.readAdopted(slot, req.Flags, reply), true
	}
	return Reply{}, false
}

// orphansOf returns the orphans on the resource of a request that belong to the session's node.
func (t *Table) orphansOf(o *session, req *LockRequest) (slots []uint32) {
	resource := t.findResource(req.Lockspace, req.Name)
	if resource == 0 {
		return nil
	}
	t.eachWith(resource, QueueGranted, isRetained, func(slot uint32, l *lockRecord) bool {
		if l.entry != 0 {
			if e := t.retained.Get(l.entry); e.Until == retained.Adoption && e.Node == o.id.Node {
				slots = append(slots, slot)
			}
		}
		return true
	})
	return slots
}

// adopt gives an orphan to a session.
func (t *Table) adopt(o *session, slot uint32, req *LockRequest) {
	entry := t.locks.Get(slot).entry
	t.disownLock(slot)
	l := t.locks.Mut(slot)
	l.entry = 0
	l.reusable = false
	l.session = o.number
	l.id = req.ID
	l.flags = req.Flags&(Persistent|NoCallbacks) | Orphan
	l.changed = t.now.index
	t.noteTraits(slot)
	t.ownLock(o, slot, l)
	t.setWait(slot, WaitOptions{Owner: req.Owner})
	if t.keptBy(entry).count == 0 {
		t.forgetEmptyEntries()
	}
	t.askForQueued(slot)
}
