package client

import (
	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/proto/gulmerr"
)

// ErrLeaseExpired means that the node was out of touch for the whole lease of a lockspace under PolicyLease. What it held there never
// becomes valid again. Unlock all locks of that lockspace; until then they block others, and its new requests fail. If there were byte
// ranges, or kept locks of a Cache with OnGiveBack, discard what is cached, leave the lockspace and join it again.
var ErrLeaseExpired = core.ErrLeaseExpired

// Errors of this library.
var (
	// ErrLost: no heartbeat was acknowledged for so long that the node's locks are lost. Touch nothing that
	// they protect until EventSafe.
	ErrLost = live.ErrLost
	// ErrClosed: this process has logged out or closed the node.
	ErrClosed = live.ErrClosed
	// ErrUnlocked is the cause when the context of a lock ends with Unlock.
	ErrUnlocked = locks.ErrUnlocked
	// ErrDemoted: a conversion has failed, and the lock has lost its former mode or may have; Lock.Mode returns what is left. The
	// conversion's error matches it as well as its own reason. Lock.Valid and Lock.Context report it until a conversion or Weaken
	// succeeds, or the servers answer that the mode was kept. The lock still has to be unlocked.
	ErrDemoted = locks.ErrDemoted
)

// ErrWaits is no result: a request waits for other holders. See TellWait.
var ErrWaits = locks.ErrWaits

// Errors of the servers. They are also in package gulmerr, which has more of them.
var (
	// ErrTryFailed: the lock is not free, and the request does not wait.
	ErrTryFailed = gulmerr.ErrTryFailed
	// ErrDeadlock: the request can never be granted, since others wait for a lock of the caller. Unlock or
	// weaken that, and try again.
	ErrDeadlock = gulmerr.ErrDeadlock
	// ErrTimedOut: the request has waited for as long as WithTimeout allows.
	ErrTimedOut = gulmerr.ErrTimedOut
	// ErrCanceled: the request was withdrawn, as by Lock.Cancel.
	ErrCanceled = gulmerr.ErrCanceled
	// ErrExists: the lockspace exists, and JoinOptions.Exclusive is set.
	ErrExists = gulmerr.ErrExists
	// ErrBusy: another call for the same lock has not ended, or processes that Command has started under it still run.
	ErrBusy = gulmerr.ErrBusy
	// ErrNotHeld: the lock was unlocked, or the servers do not know it.
	ErrNotHeld = gulmerr.ErrNotHeld
	// ErrInvalid: an argument is not valid.
	ErrInvalid = gulmerr.ErrInvalid
	// ErrInUse: the lockspace still has locks, or is joined already.
	ErrInUse = gulmerr.ErrInUse
	// ErrNoLockspace: the lockspace was left.
	ErrNoLockspace = gulmerr.ErrNoLockspace
	// ErrMounted: this node has mounted the lockspace already.
	ErrMounted = gulmerr.ErrMounted
	// ErrNotMounted: the mount has ended.
	ErrNotMounted = gulmerr.ErrNotMounted
	// ErrNoJournal: every journal of the file system belongs to a live node.
	ErrNoJournal = gulmerr.ErrNoJournal
	// ErrNotRecovering: the node does not replay a journal there.
	ErrNotRecovering = gulmerr.ErrNotRecovering
	// ErrLimit: a configured limit is reached.
	ErrLimit = gulmerr.ErrLimit
	// ErrNodeExpired: the servers have expired this incarnation. Stop all I/O at once.
	ErrNodeExpired = gulmerr.ErrNodeExpired
	// ErrNotFenced: an earlier incarnation of the node is not fenced yet.
	ErrNotFenced = gulmerr.ErrNotFenced
	// ErrStaleIncarnation: another boot of the node is logged in.
	ErrStaleIncarnation = gulmerr.ErrStaleIncarnation
	// ErrNoSession: the servers do not know the session.
	ErrNoSession = gulmerr.ErrNoSession
	// ErrNoQuorum: there is no master at the moment.
	ErrNoQuorum = gulmerr.ErrNoQuorum
	// ErrUnavailable: no server could be reached, or none answered in time.
	ErrUnavailable = gulmerr.ErrUnavailable
	// ErrUnknownNode: nodes.ccs has no node of that name.
	ErrUnknownNode = gulmerr.ErrUnknownNode
	// ErrWrongCluster: the servers belong to another cluster.
	ErrWrongCluster = gulmerr.ErrWrongCluster
)
