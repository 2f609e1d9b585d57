package locks

import (
	"cmp"

	"lock_gulmd/client/internal/lockstate"
)

// addBlocked records that a request waits for the lock to give way to a mode. The event may
// come before that of the lock's grant.
func (l *Claim) addBlocked(mode Mode) {
	if l.in != nil && !l.space.cache.askFor(l, mode) {
		return
	}
	l.blockedMode, l.blocks = lockstate.Join(l.blockedMode, mode), true
	if l.onWanted != nil {
		l.onWanted()
	}
	l.passBlocked()
}

// takeBlocked returns and forgets the mode that others wait for. It returns false if there is
// none, or the lock is not held any more.
func (l *Claim) takeBlocked() (Mode, bool) {
	if !l.blocks || !l.IsHeld() {
		return NL, false
	}
	wanted := l.blockedMode
	l.blockedMode, l.blocks = NL, false
	return wanted, true
}

// passBlocked passes the mode that others wait for to OnBlocking, or to the channel of Blocking.
// Without either, and while its set is not complete, the lock keeps it.
func (l *Claim) passBlocked() {
	switch {
	case !l.blocks || !l.IsHeld() || l.partial || l.onWanted != nil:
	case l.space.onBlocking != nil:
		if l.inCallbacks == 0 {
			l.space.table.callbacks.push(callback{lock: l.user()})
		}
	case l.blocking != nil:
		wanted, _ := l.takeBlocked()
		l.blocking.put(wanted)
	}
}

// Blocking returns the channel of blocking callbacks, with the type of mode that the caller has. All calls must name the same type.
func Blocking[M ~uint8](l *Lock) <-chan M {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if l.isKept() {
		return nil // that stays empty
	}
	if l.blocking == nil {
		l.ownExtras().blocking = make(modeChannel[M], 1)
		l.passBlocked()
	}
	return l.blocking.(modeChannel[M])
}

// blockingChannel is a modeChannel of any type.
type blockingChannel interface{ put(wanted Mode) }

// modeChannel has room for one blocking callback. The session's mutex serializes its senders.
type modeChannel[M ~uint8] chan M

// put joins a callback with one that is unread.
func (c modeChannel[M]) put(wanted Mode) {
	select {
	case unread := <-c:
		wanted = lockstate.Join(wanted, Mode(unread))
	default:
	}
	c <- M(wanted)
}

// CompleteSet passes the blocking callbacks that the locks of a set have kept until all were
// granted. It returns an error if one has ended meanwhile, as by Gulm.Withdraw.
func (sp *Space) CompleteSet(locks []*Lock) error {
	t := sp.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	for _, l := range locks {
		if !l.IsHeld() {
			return l.Wrap("lock", cmp.Or(t.core.Cause(), ErrUnlocked))
		}
	}
	for _, l := range locks {
		l.partial = false
		l.passBlocked()
	}
	return nil
}
