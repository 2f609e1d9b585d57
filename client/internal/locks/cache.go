package locks

import (
	"context"
	"errors"
	"slices"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Cache is client.Cache with its defaults.
type Cache struct {
	Size       int
	Idle, Hold time.Duration
	OnGiveBack func(name string, held, left Mode)
	// OnRound is called under the mutex IdleParts times within Idle, with a count of the calls.
	OnRound func(round uint32)
}

const (
	// answerDelay is how long a lock in use may be unlocked before the servers are told that it is in use.
	answerDelay = 5 * time.Millisecond
	// LocalLimit is how long a caller waits for one of the same node before its request goes to the servers, where
	// everyone can see it.
	LocalLimit = 50 * time.Millisecond
	// maxPassed is how many callers of this node may get a lock that another node waits for.
	maxPassed = 64
	// IdleParts is how many times the unused locks are looked at within Cache.Idle.
	IdleParts = 8
	// spareLocks is how many Locks are allocated at once. One that its caller keeps after Unlock keeps the others in memory.
	spareLocks = 8

	// noOwner is an owner that never waits, so its locks are in no deadlock.
	noOwner = uint64(1 << 63)
)

// cache has the locks of a lockspace that may be kept, and with an OnGiveBack all others too. The session's mutex protects it.
type cache struct {
	Cache
	space *Space
	began time.Time
	names map[string]*cachedName
	// oldest and newest end the order of the last Unlock: the locks that no caller holds, and some that were taken again
	// since. unused counts the former.
	oldest, newest *Claim
	unused         int
	// spare are for the next callers.
	spare []Lock
	// asked are locks that others want.
	asked []askedLock
	// round counts how often the unused locks were looked at; nextRound is when that is due.
	round     uint32
	nextRound time.Time
	wake      chan struct{}
}

// cachedName has the locks on one resource.
type cachedName struct {
	locks  int
	unused []*Claim
	// first is the lock for which local callers wait: it is in use, or requested.
	first   *Claim
	waiters []*localWait
	// passed counts the callers that got the lock since others want it.
	passed int
}

// localWait is a caller that waits for another one of the node. ready gets its lock, or nil if it has to ask the
// servers.
type localWait struct {
	mode  Mode
	ready chan *Lock
}

// askedLock is a lock that others want, and when it is given back, or the servers are told that it is in use.
type askedLock struct {
	lock *Claim
	at   time.Time
}

// cachedLock is what the node knows of a lock that it may keep.
type cachedLock struct {
	in           *cachedName // nil for a lock that is not cached
	older, newer *Claim      // in the order of the last Unlock
	later        *Lock       // of the newest caller, nil if only the first one had it
	// until is how long the lock stays with the node although others want it, in the cache's time; 0 for no longer.
	until time.Duration
	// round of the cache in which it became unused.
	round uint32
	// owed covers the modes in which callers have used it since the last OnGiveBack; see owe. The servers' mode always covers it. It is NL
	// without an OnGiveBack.
	owed Mode
	// flushes: when it is not returning any more, OnGiveBack is due for all that is owed, even if a caller has it.
	flushes bool
	// owner and persistent are from its caller's requests. The conversions of the cache repeat them.
	owner      uint64
	persistent Flag
	// wanted is the mode that others want, NL for none.
	wanted Mode
	// returning: OnGiveBack is being called for it, or the ranges of its file are being told. returned, if not nil, is closed after OnGiveBack.
	returning bool
	returned  chan struct{}
	// writing: a value that its caller has left at Unlock or Weaken is without an answer. awaitsWrite: only that keeps it returning.
	writing, awaitsWrite bool
	// toldInUse: the servers know that it is in use, and expect its UNLOCK.
	toldInUse bool
	// final: no further caller gets it, since the servers know more of it than a new lock would tell them, or its mode is not known.
	final bool
}

// notCached is for all locks that the node does not keep, and is never changed.
var notCached cachedLock

// writesBack reports whether there is a cache with an OnGiveBack.
func (c *cache) writesBack() bool { return c != nil && c.OnGiveBack != nil }

// WritesBack reports whether the lockspace has a cache with an OnGiveBack.
func (sp *Space) WritesBack() bool { return sp.cache.writesBack() }

// HasCache reports whether the lockspace keeps locks.
func (sp *Space) HasCache() bool { return sp.cache != nil }

// MayCache reports whether a request for a new lock can be answered from the cache.
func (sp *Space) MayCache(mode Mode, ask *Terms) bool {
	if sp.cache == nil {
		return false
	}
	if ask.Flags != 0 || ask.HasOwner || ask.TellsWait || ask.Number != 0 || ask.HasTimeout && ask.Write(&gulmv1.Request{}) != nil {
		return false
	}
	return mode.Valid() && mode != NL
}

// TakeCached follows MayCache. It returns a lock that the node has, or nil if the servers have to be asked. With mayWait it waits for other callers of the node.
func (sp *Space) TakeCached(ctx context.Context, name string, mode Mode, mayWait bool) (*Lock, error) {
	if ctx.Err() != nil {
		return nil, nil // the request fails as without a cache
	}
	t, c := sp.table, sp.cache
	t.core.Mu.Lock()
	l, wait := c.find(name, mode, mayWait)
	t.core.Mu.Unlock()
	if wait != nil {
		l = c.await(ctx, name, wait)
	}
	if l == nil {
		return nil, nil
	}

	// The node may have been stopped: what it holds counts once a master has confirmed that it is alive.
	if err := c.space.core.AwaitValid(ctx); err != nil {
		_ = l.Unlock(0, false, nil) // fails only when the session is over
		if errors.Is(err, core.ErrLeaseExpired) {
			return nil, nil
		}
		return nil, l.Wrap("lock", err)
	}
	return l, nil
}

// find takes an unused lock, or waits for one that another caller of the node has or has requested.
func (c *cache) find(name string, mode Mode, mayWait bool) (*Lock, *localWait) {
	in := c.names[name]
	if in == nil || c.space.table.core.Cause() != nil || !c.space.core.IsJoined() {
		return nil, nil
	}
	for i := len(in.unused) - 1; i >= 0; i-- {
		if l := in.unused[i]; lockstate.Covers(l.mode(), mode) {
			c.unlist(l)
			return c.pass(l, mode), nil
		}
	}

	if !mayWait || in.first == nil || !in.first.mayPassOn(mode) {
		return nil, nil
	}
	wait := &localWait{mode: mode, ready: make(chan *Lock, 1)}
	in.waiters = append(in.waiters, wait)
	return nil, wait
}

// mayPassOn reports whether a request of another caller can wait for this lock: it gets all that it wants with it,
// and could not have it before.
func (l *Claim) mayPassOn(mode Mode) bool {
	held, used := l.mode(), l.CallerMode()
	if l.call != nil {
		held, used = l.call.mode, l.call.mode
	}
	return l.in.passed < maxPassed && !l.final && lockstate.Covers(held, mode) && used.Conflicts(mode)
}

// await waits for another caller of the node, for a while. It returns nil if the servers have to be asked.
func (c *cache) await(ctx context.Context, name string, w *localWait) *Lock {
	limit := time.NewTimer(LocalLimit)
	defer limit.Stop()
	select {
	case l := <-w.ready:
		return l
	case <-ctx.Done():
	case <-limit.C:
	case <-c.space.table.core.Ended():
	}

	t := c.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	select {
	case l := <-w.ready:
		return l
	default:
	}
	if in := c.names[name]; in != nil {
		in.waiters = slices.DeleteFunc(in.waiters, func(other *localWait) bool { return other == w })
		c.tidy(name)
	}
	return nil
}

// run settles what is due until the lockspace is left or ctx ends.
func (c *cache) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-c.wake:
		case <-ctx.Done():
			return
		}
		t := c.space.table
		t.core.Mu.Lock()
		if t.core.Cause() != nil || c.space.core.IsLeft() {
			t.core.Mu.Unlock()
			return
		}
		next := c.settle(time.Now())
		t.core.Mu.Unlock()
		timer.Reset(time.Until(next))
	}
}

// Reused reports whether the node has held the lock since a caller unlocked it (JoinOptions.Cache): what was read under it then is still
// as it was.
func (l *Lock) Reused() bool { return l.reused }

// Unused returns how many locks no caller uses. The mutex is held.
func (sp *Space) Unused() int {
	if sp.cache == nil {
		return 0
	}
	return sp.cache.unused
}
