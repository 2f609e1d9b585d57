package client

import (
	"context"
	"slices"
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
}

// isBlocking reports whether OnBlocking is to be called.
func (c *callback) isBlocking() bool { return c.result == nil && c.held == NL && c.done == nil }

// callbackQueue has the callbacks in the order of what they are about, OnBlocking at most once for each
// lock, and after its results. The node's lock protects it.
type callbackQueue struct {
	calls []callback
	last  uint32 // number of a callback
	wake  chan struct{}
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
	signal(q.wake)
}

// pop removes and returns the callback that has waited longest; without a lock if there is none.
func (q *callbackQueue) pop() callback {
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

// bypassCallback lets another goroutine make the calls of OnGiveBack if some other callback runs. That may be the caller of Logout, which waits
// for them.
func (n *Node) bypassCallback() {
	q := &n.callbacks
	if !q.inOther || q.giveBacks != nil {
		return
	}
	giveBacks := newCallbackQueue()
	q.giveBacks = &giveBacks
	q.calls = slices.DeleteFunc(q.calls, func(c callback) bool {
		if c.held != NL {
			giveBacks.push(c)
		}
		return c.held != NL
	})
	go n.runCallbacks(n.ctx, q.giveBacks)
}

// runCallbacks makes the calls in a queue until ctx ends. The results are passed on also then.
func (n *Node) runCallbacks(ctx context.Context, q *callbackQueue) {
	for {
		n.mu.Lock()
		c := q.pop()
		l := c.lock
		q.inOther = l != nil && c.held == NL
		wanted, blocks := NL, false
		if l != nil && c.isBlocking() {
			wanted, blocks = l.takeBlocked()
			l = l.user() // another caller may have it by now
		}
		n.mu.Unlock()

		switch {
		case c.done != nil:
			c.done()
		case c.held != NL:
			l.space.cache.callGiveBack(l.claim, c.held, c.left)
		case c.result != nil:
			l.space.onResult(l, l.resultOf(ctx, c.result))
		case blocks && ctx.Err() == nil:
			l.space.onBlocking(l, wanted)
		case l == nil:
			select {
			case <-q.wake:
			case <-ctx.Done():
				return
			}
		}
	}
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
		select {
		case unread := <-l.blocking:
			wanted = join(wanted, unread)
		default:
		}
		l.blocking <- wanted // there is room: the node's lock keeps out other senders
	}
}

// Blocking returns a channel of blocking callbacks: each says that requests wait for the lock to
// give way to a mode. If several wait, there is one message with a mode that covers them all. A
// message may come late or twice.
//
// The channel is never closed; Context tells the end of the lock. The channel stays empty if the
// lockspace has an OnBlocking, or the lock has NoBlocking.
func (l *Lock) Blocking() <-chan Mode {
	n := l.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.isKept() {
		return nil // that stays empty
	}
	if l.blocking == nil {
		l.ownExtras().blocking = make(chan Mode, 1)
		l.passBlocked()
	}
	return l.blocking
}
