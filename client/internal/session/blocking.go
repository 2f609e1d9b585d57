package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lock_gulmd/proto/timing"
)

// callback is a call of OnResult or OnBlocking that has to be made.
type callback struct {
	lock *Lock
	// done is from Weaken, nil for others.
	done func()
	// result is the call that has ended, nil for others.
	result *call
	// held and left are the arguments of Cache.OnGiveBack; held is NL for others.
	held, left Mode
	// number is that of a call of OnBlocking.
	number uint32
	// revoked is why a grant or a weakening does not count any more, nil if it does.
	revoked error
}

// isBlocking reports whether OnBlocking is to be called.
func (c *callback) isBlocking() bool { return c.result == nil && c.held == NL && c.done == nil }

// confirms reports whether the callback says that a lock is held in a new mode.
func (c *callback) confirms() bool {
	return c.done != nil || c.result != nil && c.result.err == nil && c.result.op != 0
}

// callbackQueue has the callbacks in the order of what they are about, OnBlocking at most once for each
// lock, and after its results. The node's lock protects it.
type callbackQueue struct {
	calls []callback
	last  uint32 // number of a callback
	wake  chan struct{}
	// delayed is how many calls at the start of calls wait for the end of a doubt. It is at most len(calls).
	delayed int
	// inOther: a callback other than OnGiveBack runs.
	inOther bool
	// giveBacks, if not nil, has all calls of OnGiveBack; see bypassCallback.
	giveBacks *callbackQueue
	// giveBacksDue counts the calls of OnGiveBack that are queued or running, those of giveBacks too.
	giveBacksDue int
}

func newCallbackQueue() callbackQueue { return callbackQueue{wake: make(chan struct{}, 1)} }

// push adds a callback.
func (q *callbackQueue) push(c callback) {
	if c.held != NL && q.giveBacks != nil {
		q.giveBacks.push(c)
		return
	}
	if c.isBlocking() {
		q.last = max(q.last+1, 1) // it wraps around
		c.number, c.lock.inCallbacks = q.last, q.last
	}
	q.calls = append(q.calls, c)
	if c.result != nil && c.lock.inCallbacks != 0 {
		q.push(callback{lock: c.lock}) // in the place of the one before, since it may be about this grant by now
	}
	timing.WakeUp(q.wake)
}

// pop removes and returns the callback that has waited longest; without a lock if there is none.
func (q *callbackQueue) pop() callback {
	q.delayed = 0
	for len(q.calls) > 0 {
		c := q.calls[0]
		q.calls[0] = callback{}
		q.calls = q.calls[1:]
		switch {
		case !c.isBlocking():
		case c.number != c.lock.inCallbacks:
			continue // another one has taken its place
		default:
			c.lock.inCallbacks = 0
		}
		return c
	}
	return callback{}
}

// popInDoubt is pop for the callbacks that assume no lock: failures and unlocks. They overtake OnBlocking and OnGiveBack, but
// no other result.
func (q *callbackQueue) popInDoubt() callback {
	for ; q.delayed < len(q.calls); q.delayed++ {
		switch c := q.calls[q.delayed]; {
		case c.confirms():
			return callback{}
		case c.result != nil:
			q.calls = slices.Delete(q.calls, q.delayed, q.delayed+1)
			return c
		}
	}
	return callback{}
}

// revoke is for the locks on names that match a mask, which end without an unlock. Their grants that are not reported yet fail with why.
func (q *callbackQueue) revoke(ls *Lockspace, mask []byte, why error) {
	for i := range q.calls {
		if c := &q.calls[i]; c.lock.space == ls && matches(mask, c.lock.name) {
			c.revoked = why
		}
	}
}

// bypassCallback lets another goroutine make the calls of OnGiveBack if some other callback runs. That may be the caller of Logout, which waits
// for them.
func (n *Node) bypassCallback() {
	q := &n.callbacks
	if !q.inOther || q.giveBacks != nil {
		return
	}
	giveBacks := newCallbackQueue()
	q.giveBacks, q.delayed = &giveBacks, 0
	q.calls = slices.DeleteFunc(q.calls, func(c callback) bool {
		if c.held != NL {
			giveBacks.push(c)
		}
		return c.held != NL
	})
	go n.runCallbacks(n.core.Context(), q.giveBacks)
}

// runCallbacks makes the calls in a queue until ctx ends. The results are passed on also then.
//
// It is the gate for all of them: a callback that may use a lock starts only while the lock is valid. It is delayed while the node's
// locks are in doubt, and dropped, or reported as a failure, once its lock is gone.
func (n *Node) runCallbacks(ctx context.Context, q *callbackQueue) {
	for {
		stopped := ctx.Err() != nil
		var c callback
		var doubtEnds <-chan struct{}
		n.core.Mu.Lock()
		// The liveness learns of the session's end before the locks do. Until then that counts as a doubt.
		if n.core.Cause() == nil && n.core.Live.Check() != nil {
			c, doubtEnds = q.popInDoubt(), n.core.Live.DoubtEnds()
		} else {
			c = q.pop()
		}
		l, ended := c.lock, n.core.Cause()
		if l != nil && ended == nil {
			ended = l.space.core.LeaseError()
		}
		q.inOther = l != nil && c.held == NL
		wanted, blocks := NL, false
		if l != nil && c.isBlocking() {
			wanted, blocks = l.takeBlocked()
			l = l.user() // another caller may have it by now
		}
		flushes := c.held != NL && ended == nil && l.in != nil
		n.core.Mu.Unlock()

		switch {
		case c.done != nil:
			// The caller of Logout may wait for it afterwards.
			if c.revoked == nil && (ended == nil || errors.Is(ended, ErrClosed)) {
				c.done()
			}
		case c.held != NL:
			if flushes {
				l.space.cache.OnGiveBack(l.name, c.held, c.left)
			}
			l.space.cache.afterGiveBack(l.claim, c.left)
		case c.result != nil:
			if errors.Is(ended, ErrLeaseExpired) && c.confirms() && c.result.isLock() {
				l.giveUp()
			}
			l.space.onResult(l, c.outcome(ended))
		case blocks:
			l.space.onBlocking(l, wanted)
		case l == nil && stopped:
			return
		case l == nil:
			select {
			case <-q.wake:
			case <-doubtEnds:
			case <-ctx.Done():
			}
		}
	}
}

// outcome returns the error for OnResult. ended is what has ended the session, nil if it lasts.
func (c *callback) outcome(ended error) error {
	if gone := cmp.Or(ended, c.revoked); gone != nil && c.confirms() {
		return fmt.Errorf("granted, but not held any more: %w", gone)
	}
	return asDeadline(c.result.err)
}

// addBlocked records that a request waits for the lock to give way to a mode. The event may
// come before that of the lock's grant.
func (l *claim) addBlocked(mode Mode) {
	if l.in != nil && !l.space.cache.askFor(l, mode) {
		return
	}
	l.blockedMode, l.blocks = join(l.blockedMode, mode), true
	if l.file != nil && l.file.lock == l {
		l.file.giveBack()
	}
	l.passBlocked()
}

// takeBlocked returns and forgets the mode that others wait for. It returns false if there is
// none, or the lock is not held any more.
func (l *claim) takeBlocked() (Mode, bool) {
	if !l.blocks || !l.isHeld() {
		return NL, false
	}
	wanted := l.blockedMode
	l.blockedMode, l.blocks = NL, false
	return wanted, true
}

// passBlocked passes the mode that others wait for to OnBlocking, or to the channel of Blocking.
// Without either, and while its set is not complete, the lock keeps it.
func (l *claim) passBlocked() {
	switch {
	case !l.blocks || !l.isHeld() || l.partial || l.file != nil:
	case l.space.onBlocking != nil:
		if l.inCallbacks == 0 {
			l.space.node.callbacks.push(callback{lock: l.user()})
		}
	case l.blocking != nil:
		wanted, _ := l.takeBlocked()
		l.blocking.put(wanted)
	}
}

// Blocking returns a channel of blocking callbacks: each says that requests wait for the lock to give way to a mode.
func (l *Lock) Blocking() <-chan Mode { return BlockingAs[Mode](l) }

// BlockingAs is Blocking for package client, which has its own type of mode. A lock has one channel, of the type that was asked
// for first; the result for another type stays empty.
func BlockingAs[M ~uint8](l *Lock) <-chan M {
	n := l.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if l.isKept() {
		return nil // that stays empty
	}
	if l.blocking == nil {
		l.ownExtras().blocking = make(modeChannel[M], 1)
		l.passBlocked()
	}
	channel, _ := l.blocking.(modeChannel[M])
	return channel
}

// blockingChannel is a modeChannel of any type.
type blockingChannel interface{ put(wanted Mode) }

// modeChannel has room for one blocking callback. The node's lock serializes its senders.
type modeChannel[M ~uint8] chan M

// put joins a callback with one that is unread.
func (c modeChannel[M]) put(wanted Mode) {
	select {
	case unread := <-c:
		wanted = join(wanted, Mode(unread))
	default:
	}
	c <- M(wanted)
}
