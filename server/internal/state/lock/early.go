package lock

// earlyCallbacks is how many holders are asked at most before a request is in the log.
const earlyCallbacks = 16

// IsNull reports whether the session has the lock in NL, which conflicts with no other mode.
func (t *Table) IsNull(s Session, id ID) bool {
	slot := t.findLock(s, id)
	return slot != 0 && t.locks.Get(slot).granted == NL && t.locks.Get(slot).queue == QueueGranted
}

// EarlyCallbacks appends the blocking callbacks that a request would cause if it were applied now. name is that of the resource
// for a new lock, nil for a conversion of the session's lock id. Nothing is noted: once the request is applied, those that still
// hold the resource are asked as always. So locks with Cached are left out: their sessions answer each callback.
func (t *Table) EarlyCallbacks(s Session, id ID, lockspace uint32, name []byte, mode Mode, flags Flags, events []Event) []Event {
	if mode >= modes || flags&(Delegation|Report) != 0 || flags&NoQueue != 0 && flags&NoQueueBast == 0 {
		return events
	}
	own, resource := uint32(0), uint32(0)
	if name != nil {
		resource = t.findResource(lockspace, name)
	} else if own = t.findLock(s, id); own != 0 {
		resource = t.locks.Get(own).resource
	}
	if resource == 0 || t.resources.Get(resource).role == RoleDelegation || !t.wouldWait(resource, &candidate{slot: own, mode: mode, flags: flags, isNew: true}) {
		return events
	}

	r := t.resources.Get(resource)
	for slot, looks := r.head, 0; slot != 0 && looks < earlyCallbacks; slot, looks = t.locks.Get(slot).next, looks+1 {
		l := t.locks.Get(slot)
		if slot != own && conflicts[mode].has(l.granted) && l.flags&Cached == 0 && l.takesCallback(mode) {
			events = append(events, Event{Session: l.session, Lock: l.id, Kind: EventBlocking, Mode: mode, Token: l.token})
		}
	}
	return events
}

// wouldWait reports whether a request could neither be granted, in its own mode or an alternative one, nor be refused as a deadlock.
func (t *Table) wouldWait(resource uint32, c *candidate) bool {
	if t.canGrant(resource, c) == noObstacle {
		return false
	}
	return c.slot == 0 || c.flags&(NoQueue|ConvDeadlk|NoDlckWt) != 0 || !t.conversionDeadlock(c.slot)
}

// WaitsInLine reports whether a new lock would be queued behind an earlier request for the same mode, without any other effect: the
// holders in its way have been called back already, and it has no flag that bounds or reorders the wait.
func (t *Table) WaitsInLine(lockspace uint32, name []byte, mode Mode, flags Flags) bool {
	if mode >= modes || flags&^(ValBlk|NoCallbacks) != 0 {
		return false
	}
	resource := t.findResource(lockspace, name)
	if resource == 0 {
		return false
	}
	queued := t.resources.Get(resource).contention
	return queued != 0 && t.contentions.Get(queued).wanted[mode] > 0 &&
		t.wouldWait(resource, &candidate{mode: mode, flags: flags, isNew: true})
}
