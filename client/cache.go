package client

import (
	"cmp"
	"context"
	"time"

	"lock_gulmd/client/internal/locks"
)

// Cache lets a lockspace keep locks after Unlock. Until another request wants such a lock, this node takes
// it again without a message to the servers, and passes it on between its own callers likewise. The zero
// value of a field means its default.
//
// It also serves the byte ranges of a file that no other node uses: they cost no message then, and their token is that
// of the grant of the whole file.
//
// A program with KeepLocks cannot use it: locks that nothing uses would stay with the node after its end.
//
// Only Lock and TryLock without flags or an owner use kept locks, and not for NL. Other requests go to the servers, and their locks are
// given back at Unlock. So is a lock that writes its value block.
//
// The servers count a kept lock as held, which shows in these ways:
//
//   - Local callers may overtake another node's request, for the time Hold or up to 64 times in a row.
//   - Another node's TryLock waits up to a second for the cache's answer, and sends the lock's user a blocking callback. It fails if an
//     ordinary request waits for that answer too. OrShared and OrDeferred take their other mode without asking the cache.
//   - If the process exits without Logout, a kept PW or EX lock invalidates the value block. A kept lock also keeps the block.
//   - Kept locks appear in "gulm_tool locks", and count towards max_locks until the servers ask for them. Byte ranges that are granted
//     from caches may exceed max_locks by about 1/32 per lockspace.
//   - With FairRanges, the ranges of a session that keeps a file's lock do not wait their turn.
type Cache struct {
	// Size is how many unused locks are kept, DefaultCacheSize by default. The one that was not used for the
	// longest time is given back first.
	Size int
	// Idle is after which time without use a lock is given back, at the latest after twice that;
	// DefaultCacheIdle by default.
	Idle time.Duration
	// Hold is for how long after a grant by the servers a lock stays with the node although others want it, 0 by
	// default, one second at most: then two nodes in turn do more than one thing for each message.
	Hold time.Duration
	// OnGiveBack, if not nil, is called before the node gives up a mode in which a caller has had a lock of the lockspace, however that was
	// taken: write or forget what was kept under it. held is that mode, left the one that the node keeps, NL for none. So it follows Unlock and
	// weakenings, and precedes a conversion that may lose the mode. A caller may be using the lock meanwhile, in a weaker mode or in Convert.
	// Unmount, Logout and Exec call it for all locks, also those that are still held. Byte ranges and Flock have no such call, so they
	// are ErrInvalid in this lockspace: join another one for them.
	//
	// The goroutine of JoinOptions.OnBlocking makes the calls. They delay Leave, Unmount, Logout, other requests for the resource, and
	// conversions of the lock that are no weakening or read the value block; so callbacks must not wait for those. The exception is
	// Logout in OnBlocking or OnResult: if it begins while one of them runs, another goroutine makes the remaining calls.
	//
	// The lock leaves the node when the call returns. If a write fails, either repeat it, or call Mount.Withdraw within OnGiveBack: the locks
	// are then retained until another node has replayed the journal. Without a mount, exit instead, so that the locks end as in a crash.
	//
	// A call starts only while Node.Valid returns nil. While the locks are lost it is delayed, and the node keeps the lock. There
	// is no call after the end of the session or of its lease, or for LeaveForce and Withdraw: discard what is cached then. The locks can be
	// lost during a call, so a long one checks Node.Valid before each write. After ErrLost it waits until Valid returns something
	// else, since the lock is given back when it returns.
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

// Reused reports whether the node has held the lock since a caller unlocked it (JoinOptions.Cache): what was read
// under it then is still as it was.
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
