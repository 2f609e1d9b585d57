package session

import (
	"cmp"
	"context"
	"time"

	"lock_gulmd/client/internal/locks"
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
	// roomLimit is how long a request that a limit has refused waits for the node to give back what it keeps.
	roomLimit = time.Second
)

// settings returns the cache with its defaults.
func (c Cache) settings() *locks.Cache {
	to := &locks.Cache{Size: cmp.Or(c.Size, DefaultCacheSize), Idle: cmp.Or(c.Idle, DefaultCacheIdle), Hold: c.Hold}
	if c.OnGiveBack != nil {
		to.OnGiveBack = func(name string, held, left locks.Mode) { c.OnGiveBack(name, Mode(held), Mode(left)) }
	}
	return to
}

// Reused reports whether the node has held the lock since a caller unlocked it (JoinOptions.Cache): what was read under it then is still
// as it was.
func (l *Lock) Reused() bool { return l.use.Reused() }

// shedCaches gives back all locks and files that are not used, since the servers hold too many, and reports whether the node has a cache.
func (n *Node) shedCaches() (some bool) {
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	for ls := range n.lockspaces {
		ls.locks.GiveAllBack()
		ls.ranges.GiveBack(false)
		some = some || ls.locks.HasCache()
	}
	return some
}

// makeRoom is for a request that a limit has refused. It sheds the node's caches, and reports whether the request should be repeated.
// Caches that are empty may have been shed just after the refusal.
func (n *Node) makeRoom(ctx context.Context) bool {
	if !n.shedCaches() {
		return false
	}
	// The caller may be a callback, behind which OnGiveBack waits.
	ctx, cancel := context.WithTimeout(ctx, roomLimit)
	defer cancel()
	n.awaitNoneAbandoned(ctx)
	return true
}
