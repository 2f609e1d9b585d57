package session

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Cache lets a lockspace keep locks after Unlock.
type Cache struct {
	Size       int
	Idle       time.Duration
	Hold       time.Duration
	OnGiveBack func(name string, held, left Mode)
}

// The defaults of Cache.
const (
	DefaultCacheSize = 100000
	DefaultCacheIdle = 10 * time.Second
)

const (
	// maxHold bounds Cache.Hold.
	maxHold = time.Second
	// answerDelay is how long a lock in use may be unlocked before the servers are told that it is in use.
	answerDelay = 5 * time.Millisecond
	// localLimit is how long a caller waits for one of the same node before its request goes to the servers, where
	// everyone can see it.
	localLimit = 50 * time.Millisecond
	// roomLimit is how long a request that a limit has refused waits for the node to give back what it keeps.
	roomLimit = time.Second
	// maxPassed is how many callers of this node may get a lock that another node waits for.
	maxPassed = 64
	// idleParts is how many times the unused locks are looked at within Cache.Idle.
	idleParts = 8
	// spareLocks is how many Locks are allocated at once. One that its caller keeps after Unlock keeps the others in memory.
	spareLocks = 8

	cached = Flag(gulmv1.Flag_FLAG_CACHED)
	// noOwner is an owner that never waits, so its locks are in no deadlock.
	noOwner = uint64(ofNode)
)

// cache has the locks of a lockspace that may be kept, and with an OnGiveBack all others too. The node's lock protects it.
type cache struct {
	Cache
	space *Lockspace
	began time.Time
	names map[string]*cachedName
	// oldest and newest end the order of the last Unlock: the locks that no caller holds, and some that were taken again
	// since. unused counts the former.
	oldest, newest *claim
	unused         int
	// asked are locks that others want.
	asked []askedLock
	// round counts how often the unused locks were looked at; nextRound is when that is due.
	round     uint32
	nextRound time.Time
	wake      chan struct{}
	// The first spares of spare are for the next callers.
	spare  *[spareLocks]Lock
	spares int
}

// cachedName has the locks on one resource.
type cachedName struct {
	locks  int
	unused []*claim
	// first is the lock for which local callers wait: it is in use, or requested.
	first   *claim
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
	lock *claim
	at   time.Time
}

// cachedLock is what the node knows of a lock that it may keep.
type cachedLock struct {
	in           *cachedName // nil for a lock that is not cached
	older, newer *claim      // in the order of the last Unlock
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

func newCache(ls *Lockspace, options *Cache) *cache {
	if options == nil {
		return nil
	}
	c := &cache{Cache: *options, space: ls, began: time.Now(), names: map[string]*cachedName{}, wake: make(chan struct{}, 1)}
	c.Size = cmp.Or(c.Size, DefaultCacheSize)
	c.Idle = cmp.Or(c.Idle, DefaultCacheIdle)
	return c
}

// writesBack reports whether there is a cache with an OnGiveBack.
func (c *cache) writesBack() bool { return c != nil && c.OnGiveBack != nil }

// mayCache reports whether a request for a new lock can be answered from the cache.
func mayCache(mode Mode, ask terms) bool {
	if ask.flags != 0 || ask.hasOwner || ask.tellsWait || ask.number != 0 || ask.hasTimeout && ask.write(&gulmv1.Request{}) != nil {
		return false
	}
	return mode.valid() && mode != NL
}

// take returns a lock that the node has, or nil if the servers have to be asked. With mayWait it waits for other callers of the node.
func (c *cache) take(ctx context.Context, name string, mode Mode, mayWait bool) (*Lock, error) {
	if ctx.Err() != nil {
		return nil, nil // the request fails as without a cache
	}
	n := c.space.node
	n.core.Mu.Lock()
	l, wait := c.find(name, mode, mayWait)
	n.core.Mu.Unlock()
	if wait != nil {
		l = c.await(ctx, name, wait)
	}
	if l == nil {
		return nil, nil
	}

	// The node may have been stopped: what it holds counts once a master has confirmed that it is alive.
	if err := c.space.core.AwaitValid(ctx); err != nil {
		_ = l.Unlock() // fails only when the session is over
		if errors.Is(err, ErrLeaseExpired) {
			return nil, nil
		}
		return nil, l.wrap("lock", err)
	}
	return l, nil
}

// find takes an unused lock, or waits for one that another caller of the node has or has requested.
func (c *cache) find(name string, mode Mode, mayWait bool) (*Lock, *localWait) {
	in := c.names[name]
	if in == nil || c.space.node.core.Cause() != nil || !c.space.core.IsJoined() {
		return nil, nil
	}
	for i := len(in.unused) - 1; i >= 0; i-- {
		if l := in.unused[i]; covers(l.mode(), mode) {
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
func (l *claim) mayPassOn(mode Mode) bool {
	held, used := l.mode(), l.callerMode()
	if l.call != nil {
		held, used = l.call.mode, l.call.mode
	}
	return l.in.passed < maxPassed && !l.final && covers(held, mode) && used.conflicts(mode)
}

// await waits for another caller of the node, for a while. It returns nil if the servers have to be asked.
func (c *cache) await(ctx context.Context, name string, w *localWait) *Lock {
	limit := time.NewTimer(localLimit)
	defer limit.Stop()
	select {
	case l := <-w.ready:
		return l
	case <-ctx.Done():
	case <-limit.C:
	case <-c.space.node.core.Ended():
	}

	n := c.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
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
		n := c.space.node
		n.core.Mu.Lock()
		if n.core.Cause() != nil || c.space.core.IsLeft() {
			n.core.Mu.Unlock()
			return
		}
		next := c.settle(time.Now())
		n.core.Mu.Unlock()
		timer.Reset(time.Until(next))
	}
}

// Reused reports whether the node has held the lock since a caller unlocked it (JoinOptions.Cache): what was read under it then is still
// as it was.
func (l *Lock) Reused() bool { return l.reused }

// unusedLocks returns how many locks no caller uses.
func (n *Node) unusedLocks() (all uint64) {
	for ls := range n.lockspaces {
		if ls.cache != nil {
			all += uint64(ls.cache.unused)
		}
	}
	return all
}
