package locks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// callbackKind says which function a callback calls.
type callbackKind uint8

const (
	blockingCallback callbackKind = iota // OnBlocking
	resultCallback                       // OnResult
	doneCallback                         // its field done
	giveBackCallback                     // OnGiveBack
)

// callback is a call that has to be made.
type callback struct {
	lock *Lock
	kind callbackKind
	// held and left are the arguments of OnGiveBack.
	held, left Mode
	// number is that of a call of OnBlocking.
	number uint32
	// err is the argument of OnResult. op is the request that has ended, 0 for an unlock and for ErrWaits.
	op  gulmv1.Op
	err error
	// done is from Weaken, Report or Admit.
	done func()
	// revoked is why a grant or a weakening does not count any more, nil if it does.
	revoked error
}

// confirms reports whether the callback says that a lock is held in a new mode.
func (c *callback) confirms() bool {
	return c.kind == doneCallback || c.kind == resultCallback && c.err == nil && c.op != 0
}

// callbackQueue has the callbacks in the order of what they are about, OnBlocking at most once for each
// lock, and after its results. The session's mutex protects it.
type callbackQueue struct {
	calls []callback
	last  uint32 // number of a callback
	wake  chan struct{}
	// delayed is how many calls at the start of calls wait until the locks are safe again. It is at most len(calls).
	delayed int
	// inOther: a callback other than OnGiveBack runs.
	inOther bool
	// giveBacks, if not nil, has all calls of OnGiveBack; see BypassCallback.
	giveBacks *callbackQueue
	// giveBacksDue counts the calls of OnGiveBack that are queued or running, those of giveBacks too.
	giveBacksDue int
}

func newCallbackQueue() callbackQueue { return callbackQueue{wake: make(chan struct{}, 1)} }

// push adds a callback.
func (q *callbackQueue) push(c callback) {
	if c.kind == giveBackCallback && q.giveBacks != nil {
		q.giveBacks.push(c)
		return
	}
	if c.kind == blockingCallback {
		q.last = max(q.last+1, 1) // it wraps around
		c.number, c.lock.inCallbacks = q.last, q.last
	}
	q.calls = append(q.calls, c)
	if c.kind == resultCallback && c.lock.inCallbacks != 0 {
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
		case c.kind != blockingCallback:
		case c.number != c.lock.inCallbacks:
			continue // another one has taken its place
		default:
			c.lock.inCallbacks = 0
		}
		return c
	}
	return callback{}
}

// popWhileLost is pop for the callbacks that assume no lock: failures and unlocks. They overtake OnBlocking and OnGiveBack, but
// no other result.
func (q *callbackQueue) popWhileLost() callback {
	for ; q.delayed < len(q.calls); q.delayed++ {
		switch c := q.calls[q.delayed]; {
		case c.confirms():
			return callback{}
		case c.kind == resultCallback:
			q.calls = slices.Delete(q.calls, q.delayed, q.delayed+1)
			return c
		}
	}
	return callback{}
}

// revoke is for the locks on names that match a mask, which end without an unlock. Their grants that are not reported yet fail with why.
func (q *callbackQueue) revoke(sp *Space, mask []byte, why error) {
	for i := range q.calls {
		if c := &q.calls[i]; c.lock.space == sp && Matches(mask, c.lock.name) {
			c.revoked = why
		}
	}
}

// BypassCallback lets another goroutine make the calls of OnGiveBack if some other callback runs. That may be the caller of Logout, which waits
// for them. The mutex is held.
func (t *Table) BypassCallback() {
	q := &t.callbacks
	if !q.inOther || q.giveBacks != nil {
		return
	}
	giveBacks := newCallbackQueue()
	q.giveBacks, q.delayed = &giveBacks, 0
	q.calls = slices.DeleteFunc(q.calls, func(c callback) bool {
		if c.kind == giveBackCallback {
			giveBacks.push(c)
		}
		return c.kind == giveBackCallback
	})
	go t.runCallbacks(t.core.Context(), q.giveBacks)
}

// RunCallbacks makes the callbacks of the session until that has stopped.
func (t *Table) RunCallbacks() { t.runCallbacks(t.core.Context(), &t.callbacks) }

// runCallbacks makes the calls in a queue until ctx ends. The results are passed on also then.
//
// It is the gate for all of them: a callback that may use a lock starts only while the lock is valid. It is delayed while the node's
// locks are lost, and dropped, or reported as a failure, once its lock is gone.
func (t *Table) runCallbacks(ctx context.Context, q *callbackQueue) {
	for {
		stopped := ctx.Err() != nil
		var c callback
		var regained <-chan struct{}
		t.core.Mu.Lock()
		// The liveness learns of the session's end before the locks do. Until then they count as lost.
		if t.core.Cause() == nil && t.core.Live.Check() != nil {
			c, regained = q.popWhileLost(), t.core.Live.DoubtEnds()
		} else {
			c = q.pop()
		}
		l, ended := c.lock, t.core.Cause()
		if l != nil && ended == nil {
			ended = l.space.core.LeaseError()
		}
		q.inOther = l != nil && c.kind != giveBackCallback
		wanted, blocks := NL, false
		if l != nil && c.kind == blockingCallback {
			wanted, blocks = l.takeBlocked()
			l = l.user() // another caller may have it by now
		}
		flushes := c.kind == giveBackCallback && ended == nil && l.in != nil
		t.core.Mu.Unlock()

		switch {
		case c.kind == doneCallback:
			// The caller of Logout may wait for it afterwards.
			if c.revoked == nil && (ended == nil || errors.Is(ended, live.ErrClosed)) {
				c.done()
			}
		case c.kind == giveBackCallback:
			if flushes {
				l.space.cache.OnGiveBack(l.name, c.held, c.left)
			}
			l.space.cache.afterGiveBack(l.Claim, c.left)
		case c.kind == resultCallback:
			if errors.Is(ended, core.ErrLeaseExpired) && c.confirms() && c.op == gulmv1.Op_OP_LOCK {
				l.GiveUp()
			}
			l.space.onResult(l, c.outcome(ended))
		case blocks:
			l.space.onBlocking(l, wanted)
		case l == nil && stopped:
			return
		case l == nil:
			select {
			case <-q.wake:
			case <-regained:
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
	return AsDeadline(c.err)
}
