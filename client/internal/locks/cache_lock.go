package locks

import (
	"slices"
	"time"

	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// entersCache reports whether the cache follows a new lock. It leaves out delegations of files, which have their own cachedLock, and the
// kernel's locks.
func (l *Claim) entersCache(ask Terms) bool {
	if l.cachedLock != &notCached || ask.Number != 0 {
		return false
	}
	return l.space.cache.writesBack() || ask.Flags&Cached != 0 && !ask.PassesOn
}

// begin counts a lock that is requested. Without the flag cached, it only stays until OnGiveBack has returned.
func (c *cache) begin(l *Claim, ask Terms) {
	in := c.names[l.name]
	if in == nil {
		in = &cachedName{}
		c.names[l.name] = in
	}
	in.locks++
	final := ask.Flags&Cached == 0
	l.cachedLock = &cachedLock{in: in, final: final, toldInUse: final, owner: ask.Owner, persistent: ask.Flags & Persistent}
	if in.first == nil && !final {
		in.first = l
	}
}

// granted notes a grant by the servers.
func (c *cache) granted(l *Claim, leavesSurplus bool) {
	if l.in.passed = 0; leavesSurplus {
		c.answerLater(l, 0)
	}
	if !l.mode().Conflicts(l.wanted) {
		l.wanted = NL
	}
	if c.Hold > 0 {
		l.until = time.Since(c.began) + c.Hold
	}
}

// drop forgets a lock that the node does not hold any more. Who has waited for it asks the servers.
func (c *cache) drop(l *Claim) {
	in := l.in
	l.in = nil
	c.unlink(l)
	in.locks--
	in.end(l)
	c.tidy(l.name)
}

// tidy forgets a name without locks for which no caller waits.
func (c *cache) tidy(name string) {
	if in := c.names[name]; in != nil && in.locks == 0 && len(in.waiters) == 0 {
		delete(c.names, name)
	}
}

// end is for a lock that is not passed on. Of those who have waited for it, the first one asks the servers, and the others
// wait for that one.
func (in *cachedName) end(l *Claim) {
	if in.first != l {
		return
	}
	if in.first = nil; len(in.waiters) > 0 {
		in.answer(0, nil)
	}
}

// answer gives the waiter at a place its lock, or lets it ask the servers.
func (in *cachedName) answer(at int, l *Lock) {
	w := in.waiters[at]
	in.waiters = append(in.waiters[:at], in.waiters[at+1:]...)
	w.ready <- l
}

// pass gives a lock that the node holds to another caller.
func (c *cache) pass(l *Claim, mode Mode) *Lock {
	if len(c.spare) == 0 { // several at once are cheaper
		c.spare = make([]Lock, spareLocks)
	}
	to := &c.spare[0]
	c.spare = c.spare[1:]
	to.Claim, to.reused = l, true
	to.held.v.Store(heldAsGranted)

	l.later = to
	l.state.Pass(mode)
	c.space.locks++
	l.in.first = l
	if l.wanted != NL && mode.Conflicts(l.wanted) {
		l.blockedMode, l.blocks = l.wanted, true
		l.passBlocked()
	}
	return to
}

// endUse takes the lock from its caller, whose Lock stays unlocked.
func (l *Claim) endUse() {
	user := l.user()
	user.held.v.Store(notHeld)
	user.lastToken = l.state.Token()
	l.blocks, l.blockedMode = false, NL
	l.dropHolder()
	if !l.final { // else no caller follows
		l.lockExtras = &noExtras
	}
}

// unlock takes a lock back from its caller, and reports false if it has to be released at once. done, unless nil, is called when other
// nodes can rely on the unlock.
func (c *cache) unlock(l *Claim, flags Flag, write lockstate.Write, done func(*gulmv1.Reply, error)) bool {
	c.owe(l)
	l.final = l.final || flags != 0 || l.mode() == NL
	if !l.final && !l.returning && c.passOn(l) {
		answerUnlock(done)
		return true
	}
	leaves := l.final || l.wanted != NL && (l.until == 0 || time.Since(c.began) >= l.until)
	if leaves && l.owed == NL && !l.returning {
		return false
	}

	if l.persistent = 0; l.owner != 0 { // its former owner may request it again at once
		l.owner = noOwner
	}
	switch unlocked := asUnlock(done); {
	case write.Flags != 0 || l.owner != 0: // neither the write nor the owner must wait for OnGiveBack
		c.revokeInUse(l, nil)
		left := l.owed
		if l.returning {
			left = l.mode()
		}
		c.writeAhead(l, left, Flag(write.Flags), write.Value, unlocked)
	case !c.revokeInUse(l, unlocked):
		answerUnlock(done)
	}
	l.endUse()
	l.in.end(l)
	if l.returning { // finishGiveBack goes on
		l.state.Keep()
		c.unlink(l)
		return true
	}
	c.list(l)
	if leaves {
		c.giveBack(l, NL)
	} else if c.unused > c.Size {
		c.giveBack(c.oldestUnused(), NL)
	}
	return true
}

// passOn gives a lock to the next caller that waits for it, and reports false if there is none, or others come first.
func (c *cache) passOn(l *Claim) bool {
	in := l.in
	if in.first != l || len(in.waiters) == 0 || in.passed >= maxPassed || !lockstate.Covers(l.mode(), in.waiters[0].mode) {
		return false
	}
	if l.wanted != NL {
		in.passed++
	}
	l.endUse()
	in.answer(0, c.pass(l, in.waiters[0].mode))
	in.sendOn()
	return true
}

// answerUnlock completes an unlock that needs no request.
func answerUnlock(done func(*gulmv1.Reply, error)) {
	if done != nil {
		done(&gulmv1.Reply{Outcome: gulmv1.Outcome_OUTCOME_UNLOCKED}, nil)
	}
}

// asUnlock lets the reply to another request complete an unlock.
func asUnlock(done func(*gulmv1.Reply, error)) func(*gulmv1.Reply, error) {
	if done == nil {
		return nil
	}
	return func(reply *gulmv1.Reply, err error) {
		if err != nil || reply.GetOutcome() == gulmv1.Outcome_OUTCOME_REFUSED {
			done(reply, err)
			return
		}
		answerUnlock(done)
	}
}

// sendOn lets those waiters ask the servers that have nothing to wait for here, such as readers beside a reader.
func (in *cachedName) sendOn() {
	for at := 0; at < len(in.waiters); {
		if in.first.mayPassOn(in.waiters[at].mode) {
			at++
			continue
		}
		in.answer(at, nil)
	}
}

// list adds a lock to those that are not used.
func (c *cache) list(l *Claim) {
	l.state.Keep()
	l.round = c.round
	l.in.unused = append(l.in.unused, l)
	c.unused++
	if l == c.newest {
		return
	}
	c.unlink(l)
	if l.older = c.newest; l.older == nil {
		c.oldest = l
	} else {
		l.older.newer = l
	}
	c.newest = l
}

// unlist takes a lock out of those that are not used. It keeps its place in the order: most locks that are taken again
// are soon unlocked, and the newest one need not be moved then.
func (c *cache) unlist(l *Claim) {
	in := l.in
	last := len(in.unused) - 1
	in.unused[slices.Index(in.unused, l)] = in.unused[last]
	in.unused[last] = nil
	in.unused = in.unused[:last]
	c.unused--
}

// unlink takes a lock out of the order, if it is there.
func (c *cache) unlink(l *Claim) {
	switch {
	case l.older != nil:
		l.older.newer = l.newer
	case c.oldest == l:
		c.oldest = l.newer
	default:
		return
	}
	if l.newer == nil {
		c.newest = l.older
	} else {
		l.newer.older = l.older
	}
	l.older, l.newer = nil, nil
}

// oldestUnused returns the lock that was not used for the longest time, nil if all are in use.
func (c *cache) oldestUnused() *Claim {
	for c.oldest != nil && !c.oldest.isUnused() {
		c.unlink(c.oldest)
	}
	return c.oldest
}

// settle answers for the locks that others have wanted for long enough, gives back those that were not used for long,
// and returns when to look again.
func (c *cache) settle(now time.Time) time.Time {
	asked := c.asked
	c.asked = nil
	for _, a := range asked {
		if now.Before(a.at) {
			c.asked = append(c.asked, a)
		} else {
			c.answer(a.lock)
		}
	}

	if !now.Before(c.nextRound) {
		c.round++
		c.nextRound = now.Add(c.Idle / IdleParts)
		for l := c.oldestUnused(); l != nil && c.round-l.round > IdleParts; l = c.oldestUnused() {
			c.giveBack(l, NL)
		}
		c.OnRound(c.round)
	}
	next := c.nextRound
	for _, a := range c.asked {
		if a.at.Before(next) {
			next = a.at
		}
	}
	return next
}
