package locks

import (
	"time"

	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// The servers may hold a cached lock in a stronger mode than its caller uses, and an unused lock has no caller at all. This file gives the
// surplus back before it can change a result: when another request needs it, before a conversion, and when the node leaves.

func (l *Claim) hasSurplus() bool { return l.CallerMode() != l.mode() }

// owe makes OnGiveBack due for the caller's mode, before anything that may end that mode.
func (c *cache) owe(l *Claim) {
	if c.writesBack() && l.in != nil {
		l.owed = lockstate.Join(l.owed, l.state.Relied())
	}
}

// askFor notes that others want the lock in a mode, and reports whether its caller has to know that.
func (c *cache) askFor(l *Claim, mode Mode) bool {
	if l.call == nil && !l.mode().Conflicts(mode) {
		return false // it was weakened meanwhile
	}
	l.wanted = lockstate.Join(l.wanted, mode)
	inTheWay := l.toldInUse || l.CallerMode().Conflicts(mode) || l.call != nil && l.call.mode.Conflicts(mode)
	switch {
	case l.returning: // the servers ask again after the conversion
	case inTheWay || l.call != nil || l.isUnused() && l.until != 0:
		c.answerLater(l, max(answerDelay, l.until-time.Since(c.began)))
	default:
		c.answer(l)
	}
	return inTheWay
}

func (c *cache) answerLater(l *Claim, delay time.Duration) {
	c.asked = append(c.asked, askedLock{l, time.Now().Add(delay)})
	timing.WakeUp(c.wake)
}

// answer gives back what no caller uses of a lock, or tells the servers that all of it is in use.
func (c *cache) answer(l *Claim) {
	switch {
	case l.in == nil || l.returning || l.wanted == NL && !l.final:
	case l.isUnused():
		c.giveBack(l, l.leaves())
	case l.hasSurplus() && l.call != nil:
		c.answerLater(l, answerDelay) // the conversion's grant would overwrite the weaker mode
	case l.hasSurplus():
		c.giveBack(l, l.CallerMode())
	case l.wanted != NL && !l.toldInUse:
		l.toldInUse, l.final = true, true
		c.space.table.core.Pipe.Push(&stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_IN_USE, Lock: l.number}})
	}
}

// revokeInUse lets tries wait for the lock again, as they must while only OnGiveBack delays its return. It reports whether a request was
// needed.
func (c *cache) revokeInUse(l *Claim, done func(*gulmv1.Reply, error)) bool {
	if !l.toldInUse {
		return false
	}
	l.toldInUse = false
	c.space.table.core.Pipe.Push(&stream.Request{Done: done, Msg: &gulmv1.Request{Op: gulmv1.Op_OP_IN_USE, Lock: l.number, Flags: uint32(Cached)}})
	return true
}

// leaves returns the strongest mode that the node can keep beside what others want.
func (l *Claim) leaves() Mode {
	for m := l.mode(); m > NL; m-- {
		if lockstate.Covers(l.mode(), m) && !m.Conflicts(l.wanted) {
			return m
		}
	}
	return NL
}

// giveBack keeps a lock in the mode left only, or in that of its caller. The lock is not returning.
func (c *cache) giveBack(l *Claim, left Mode) {
	if l.isUnused() {
		c.unlist(l)
		c.unlink(l)
	}
	c.space.abandoned++
	if lockstate.Covers(left, l.owed) {
		c.finishGiveBack(l, left)
		return
	}
	held := l.owed
	l.owed, l.returning = lockstate.Meet(held, left), true
	c.space.table.callbacks.giveBacksDue++
	c.space.table.callbacks.push(callback{kind: giveBackCallback, lock: l.user(), held: held, left: l.owed})
}

// afterGiveBack gives a lock back when its OnGiveBack has returned. If that was dropped, the lock is gone and nothing is sent.
func (c *cache) afterGiveBack(l *Claim, left Mode) {
	t := c.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	t.callbacks.giveBacksDue--
	t.core.NoteProgress()
	if l.awaitsWrite = l.writing; !l.awaitsWrite {
		c.endReturning(l, left)
	}
}

// writeAhead writes the value block for an unlock or a weakening that OnGiveBack delays. The lock stays with the node until the answer: if the servers
// refuse the value, pushWrite needs it to invalidate the block.
func (c *cache) writeAhead(l *Claim, left Mode, flags Flag, value []byte, done func(*gulmv1.Reply, error)) {
	l.writing = len(value) > 0
	l.weakenCached(left, flags, value, func(reply *gulmv1.Reply, err error) {
		if l.writing = false; l.awaitsWrite {
			l.awaitsWrite = false
			c.endReturning(l, NL)
		}
		if done != nil {
			done(reply, err)
		}
	})
}

// endReturning goes on after OnGiveBack.
func (c *cache) endReturning(l *Claim, left Mode) {
	l.returning = false
	if l.returned != nil {
		close(l.returned)
		l.returned = nil
	}
	if c.space.table.core.Cause() == nil {
		c.finishGiveBack(l, left)
	}
}

// finishGiveBack tells the servers. During OnGiveBack the lock's caller may have converted or unlocked it.
func (c *cache) finishGiveBack(l *Claim, left Mode) {
	answered := func(*gulmv1.Reply, error) { c.space.removeAbandoned() }
	left = lockstate.Join(lockstate.Join(left, l.owed), l.CallerMode())
	switch {
	case l.in == nil: // it was forgotten meanwhile
	case !l.isUnused() && l.flushes:
		l.flushes = false
		c.giveBack(l, NL)
	case !l.isUnused() && (l.call != nil || left == l.mode()):
		c.answerLater(l, answerDelay)
	case !l.isUnused():
		l.weakenCached(left, 0, nil, answered)
		return
	case l.owed == NL && (left == NL || l.final):
		l.release(0, nil, answered)
		return
	case l.final:
		c.list(l)
		c.giveBack(l, NL)
	default:
		l.weakenCached(left, 0, nil, answered)
		c.list(l)
		return
	}
	c.space.removeAbandoned()
}

// weakenCached converts a lock to a mode that it covers, without a new token for its caller. The servers ask again for requests that
// still wait.
func (l *Claim) weakenCached(left Mode, flags Flag, value []byte, done func(*gulmv1.Reply, error)) {
	l.state.Lower(left)
	l.wanted = NL
	l.pushWrite(&gulmv1.Request{Op: gulmv1.Op_OP_CONVERT, Mode: gulmv1.Mode(left), Owner: l.owner}, flags|l.persistent, value, done)
}

// prepareConversion makes a conversion mean to the servers what it means to its caller. While OnGiveBack
// has to return first, it returns what is closed then.
func (c *cache) prepareConversion(l *Claim, conversion *call, ask *lockstate.Ask) (busy <-chan struct{}) {
	used := l.CallerMode()
	least := ask.Least(l.state.Used())
	onlyServersWrite := used < PW && l.mode() >= PW
	reads := conversion.mode == used && Flag(ask.Flags)&Value != 0
	if lockstate.Covers(used, conversion.mode) && (l.returning || !lockstate.Covers(least, l.owed)) && (!reads || !onlyServersWrite) {
		// OnBlocking may weaken a lock, and must not wait for OnGiveBack, which its own goroutine calls. So the servers keep their mode.
		if onlyServersWrite {
			if ask.AwaitsStatus = Flag(ask.Flags)&Value != 0; ask.AwaitsStatus {
				c.askValueStatus(l, conversion)
			}
			ask.Flags &^= uint32(Value | SpoilValue)
		}
		ask.Surplus = true
		c.revokeInUse(l, nil)
		return nil
	}

	if !l.returning && (l.hasSurplus() || !lockstate.Covers(least, l.owed)) {
		c.giveBack(l, least)
	}
	if l.returning && l.returned == nil {
		l.returned = make(chan struct{})
	}
	return l.returned
}

// prepareWeakening is for a lock that its caller has weakened with these flags, and returns the mode to request. As for a conversion, the servers
// keep theirs until OnGiveBack.
func (c *cache) prepareWeakening(l *Claim, flags Flag) Mode {
	l.final, l.persistent = l.final || flags != 0, 0
	if l.returning || !lockstate.Covers(l.CallerMode(), l.owed) {
		c.revokeInUse(l, nil)
		c.answerLater(l, 0)
		return l.mode()
	}
	if !l.CallerMode().Conflicts(l.wanted) {
		l.wanted = NL
	}
	return l.CallerMode()
}

// askValueStatus is for a conversion that cannot ask whether the value block is valid, since the servers would take that for a write. An NL
// lock asks just before it. Without an answer the block counts as not valid.
func (c *cache) askValueStatus(l *Claim, conversion *call) {
	t := c.space.table
	number := t.core.Numbers.Next()
	ask := &gulmv1.Request{Op: gulmv1.Op_OP_LOCK, Lock: number, Lockspace: c.space.core.Number(), Name: []byte(l.name), Flags: uint32(Value | Expedite)}
	t.core.Pipe.Push(&stream.Request{Msg: ask, Done: func(reply *gulmv1.Reply, _ error) {
		if reply.GetOutcome() == gulmv1.Outcome_OUTCOME_GRANTED && l.call == conversion {
			l.state.ValueStatus(lockstate.Status(reply.GetStatus()))
		}
	}})
	t.core.Pipe.Push(&stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: number, Flags: uint32(forceUnlock)}})
}

// forget drops a lock that is not used, and that the servers end by themselves.
func (c *cache) forget(l *Claim) {
	if !l.returning {
		c.unlist(l)
	}
	l.remove()
}

// GiveAllBack gives back all locks that are not used. The mutex is held.
func (sp *Space) GiveAllBack() {
	for c := sp.cache; c != nil && c.unused > 0; {
		c.giveBack(c.oldestUnused(), NL)
	}
}

// flush calls OnGiveBack for a lock, also for the caller that has it, and gives back a surplus mode whose end would invalidate the
// value block.
func (c *cache) flush(l *Claim) {
	c.owe(l)
	l.final = true // its caller may unlock it meanwhile
	switch {
	case l.returning:
		l.flushes = true
	case l.owed != NL || l.mode() >= PW && l.CallerMode() < PW:
		c.giveBack(l, NL)
	}
}

// FlushAll is flush for a whole lockspace with a cache. It returns what is closed when that is done, nil if there is nothing to wait for.
// The mutex is held.
func (sp *Space) FlushAll() <-chan struct{} {
	for _, l := range sp.table.claims {
		if l.space == sp && l.in != nil {
			sp.cache.flush(l)
		}
	}
	return sp.Abandoned()
}

// GiveCacheBack is for the end of the session.
func (t *Table) GiveCacheBack() {
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if t.core.Cause() != nil {
		return
	}
	for _, l := range t.claims {
		if l.in != nil {
			l.space.cache.flush(l)
		}
	}
}

// AwaitsGiveBack flushes the locks that callers have unlocked or weakened since GiveCacheBack, and reports whether any OnGiveBack has yet
// to return. The mutex is held.
func (t *Table) AwaitsGiveBack() bool {
	for _, l := range t.claims {
		if l.in != nil && l.owed != NL {
			l.space.cache.flush(l)
		}
	}
	return t.core.Cause() == nil && t.callbacks.giveBacksDue > 0
}
