package lock

import "lock_gulmd/server/internal/state/reason"

// A session may keep a lock that nothing uses any more, so that it can be used again without a
// message (Cached). Only the session knows whether it is in use. So a request with NoQueue that
// nothing but such locks keeps from being granted is not refused: it is queued, the sessions get
// blocking callbacks, and they give the lock back, or say that it is InUse. No answer counts as
// that, too.

// answerLimit is how long a request with NoQueue waits for an answer, milliseconds.
const answerLimit = 1000

// awaitAnswer makes the options of a request with NoQueue those of one that waits for an answer.
func (r *LockRequest) awaitAnswer()    { r.Flags, r.Timeout = r.Flags|Timeout, answerLimit }
func (r *ConvertRequest) awaitAnswer() { r.Flags, r.Timeout = r.Flags|Timeout, answerLimit }

// mayBeUnused reports whether a lock is held, but its session may have no use for it.
func (l *lockRecord) mayBeUnused() bool {
	return l.flags&(Cached|NoCallbacks) == Cached && l.queue == QueueGranted && l.entry == 0
}

// awaitsAnswer reports whether a request with NoQueue is kept from being granted by locks that may
// be unused, and by nothing else. Others that wait for an answer do not count; from level 2 on it waits behind them, also if no lock
// blocks it.
func (t *Table) awaitsAnswer(resource uint32, c *candidate) bool {
	if resource == 0 || t.retained.Frozen || t.resources.Get(resource).role == RoleCovered {
		return false
	}
	r := t.resources.Get(resource)
	own := NL
	if c.slot != 0 {
		own = t.locks.Get(c.slot).granted
	}
	if t.mayBeLost(r.lockspace, own, c.mode, c.flags) || r.contention != 0 && !t.contentions.Get(r.contention).onlyTries() {
		return false
	}

	hasBlocker := func(want traits, counts func(*lockRecord) bool) bool {
		return !t.eachHolderWith(resource, want, func(slot uint32, l *lockRecord) bool {
			return slot == c.slot || !t.blocks(l, c.mode, c.flags) || !counts(l)
		})
	}
	if hasBlocker(usedIn(conflicts[c.mode]), func(l *lockRecord) bool { return !l.mayBeUnused() }) {
		return false
	}
	isBehindTries := t.level >= 2 && r.contention != 0
	return isBehindTries || hasBlocker(unusedIn(conflicts[c.mode]), (*lockRecord).mayBeUnused)
}

// onlyTries reports whether all queued requests have NoQueue.
func (c *contentionRecord) onlyTries() bool {
	queued := uint32(0)
	for _, n := range c.wanted {
		queued += n
	}
	return queued == c.tries
}

// InUse answers a blocking callback for a lock with Cached: it is used, and will be unlocked
// afterwards. Noted, also for a lock without Cached; Refused with NotHeld.
func (t *Table) InUse(s Session, id ID) Reply {
	if invariants {
		defer t.mustHold()
	}
	slot := t.findLock(s, id)
	if slot == 0 {
		return refuse(reason.NotHeld)
	}
	if t.locks.Get(slot).flags&Cached != 0 {
		t.countInUse(slot)
		t.grant(t.locks.Get(slot).resource)
	}
	return Reply{Outcome: Noted}
}

// MayBeUnused revokes InUse: the lock has Cached again. Below level 2 it is InUse.
func (t *Table) MayBeUnused(s Session, id ID) Reply {
	if invariants {
		defer t.mustHold()
	}
	slot := t.findLock(s, id)
	if slot == 0 || t.level < 2 {
		return t.InUse(s, id)
	}
	t.locks.Mut(slot).flags |= Cached
	t.noteTraits(slot)
	return Reply{Outcome: Noted}
}

// countInUse takes Cached from a lock, and refuses the requests that have waited to know that.
func (t *Table) countInUse(slot uint32) {
	t.locks.Mut(slot).flags &^= Cached
	t.noteTraits(slot)
	t.endTries(slot)
}

// endTriesBeforeUpgrade takes a conversion to a stronger mode for the answer that a lock is in use, from level 2 on. A converting try
// that still waited would make that conversion a deadlock.
func (t *Table) endTriesBeforeUpgrade(slot uint32, mode Mode) {
	l := t.locks.Get(slot)
	at := t.resources.Get(l.resource).contention
	awaited := l.mayBeUnused() || t.resources.Get(l.resource).role == RoleCovered
	if t.level >= 2 && at != 0 && t.contentions.Get(at).tries > 0 && awaited && claimsMore(mode, l.granted) {
		t.endTries(slot)
		t.grant(l.resource)
	}
}

// endTries refuses the queued requests with NoQueue that a lock which is in use keeps from being
// granted.
func (t *Table) endTries(slot uint32) {
	by := t.locks.Get(slot)
	at := t.resources.Get(by.resource).contention
	if at == 0 || t.contentions.Get(at).tries == 0 {
		return
	}
	var ended []uint32
	t.eachQueuedWith(by.resource, tryingFor(conflicts[by.granted]), func(tried uint32, l *lockRecord) bool {
		if tried != slot && l.flags&NoQueue != 0 && t.blocksRequest(by, l, l.requested) {
			ended = append(ended, tried)
		}
		return true
	})
	for _, tried := range ended {
		l := t.locks.Get(tried)
		t.denyLock(tried, &Denial{Session: l.session, ID: l.id, Reason: reason.TryFailed})
	}
}

// endUnanswered makes the locks in use that a request with NoQueue has waited for in vain.
func (t *Table) endUnanswered(tried uint32) {
	l := t.locks.Get(tried)
	t.eachHolderWith(l.resource, unusedIn(conflicts[l.requested]), func(slot uint32, by *lockRecord) bool {
		if slot != tried && by.mayBeUnused() && t.blocksRequest(by, l, l.requested) {
			t.locks.Mut(slot).flags &^= Cached
			t.noteTraits(slot)
		}
		return true
	})
}
