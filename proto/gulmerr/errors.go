// Package gulmerr is the one table of errors: each refusal that a node, a tool
// or an operator can receive has a sentinel here, a reason string that is sent over
// the network, one gRPC code and one exit code.
//
// Sentinels are compared with errors.Is, by servers and clients. Text is for
// people and is never parsed. Reasons are append-only: a released reason never changes
// its string or its meaning.
package gulmerr

import (
	"errors"
	"fmt"
)

var (
	// ErrTryFailed: the lock is not free and the request asked not to wait.
	ErrTryFailed = errors.New("lock is held in an incompatible mode")
	// ErrCanceled: the waiting request was withdrawn.
	ErrCanceled = errors.New("request was cancelled")
	// ErrDeadlock: granting would need a lock that waits for this one; unlock and try again.
	ErrDeadlock = errors.New("request would deadlock")
	// ErrBusy: the lock has a request under way; wait for it or cancel it.
	ErrBusy = errors.New("lock has a request under way")
	// ErrNotHeld: the session has no such lock.
	ErrNotHeld = errors.New("no such lock in this session")
	// ErrInvalid: an argument is out of its range, or a flag is unknown or misplaced.
	ErrInvalid = errors.New("invalid argument")
	// ErrNoLockspace: the session has not joined that lockspace.
	ErrNoLockspace = errors.New("lockspace is not joined")
	// ErrInUse: the lockspace still has locks of this session; or a key of the GULM
	// layer is locked as a whole and a part of it is requested, or the reverse.
	ErrInUse = errors.New("in use: it still has locks, or they are of another kind")
	// ErrPolicy: the lockspace exists with another policy.
	ErrPolicy = errors.New("lockspace exists with a different policy or lease")
	// ErrLimit: a limit is reached; wait, or raise it in cluster.ccs. The errors below
	// that name a limit wrap it.
	ErrLimit = errors.New("limit reached")
	// ErrOutOfOrder: request numbers of the session have a gap; attach again.
	ErrOutOfOrder = errors.New("request number out of order")
	// ErrNotMaster: this server does not serve; metadata names the master if it is known.
	ErrNotMaster = errors.New("server is not the master")
	// ErrNoQuorum: no master can be elected at the moment; wait.
	ErrNoQuorum = errors.New("lock servers have no quorum")
	// ErrNodeExpired: this incarnation of the node is expired; stop all I/O at once.
	ErrNodeExpired = errors.New("node is expired")
	// ErrNotFenced: an earlier incarnation of the node is not fenced yet; wait.
	ErrNotFenced = errors.New("earlier incarnation of the node is not fenced yet")
	// ErrStaleIncarnation: another boot of the node is logged in, or the session belongs
	// to an earlier incarnation.
	ErrStaleIncarnation = errors.New("stale incarnation")
	// ErrNoSession: the session is unknown; log in again.
	ErrNoSession = errors.New("no such session")
	// ErrSessionTaken: a newer stream of the same session took over.
	ErrSessionTaken = errors.New("session continues on another stream")
	// ErrUnknownNode: nodes.ccs has no node of that name.
	ErrUnknownNode = errors.New("unknown node")
	// ErrWrongState: the node is not in a state in which this is allowed.
	ErrWrongState = errors.New("node is in the wrong state for this")
	// ErrNotPending: no fence of that node is pending.
	ErrNotPending = errors.New("no fence of that node is pending")
	// ErrWrongCluster: the caller belongs to another cluster.
	ErrWrongCluster = errors.New("wrong cluster")
	// ErrBadConfig: the configurations of two servers differ, or one is faulty.
	ErrBadConfig = errors.New("bad configuration")
	// ErrVersion: the other side speaks a version that this one does not.
	ErrVersion = errors.New("unsupported version")
	// ErrPermission: the caller's certificate does not allow this.
	ErrPermission = errors.New("permission denied")
	// ErrStaleTerm: the decision was made by a master that has been replaced.
	ErrStaleTerm = errors.New("decision of an earlier master")
	// ErrLastQuorum: the cluster would lose its quorum while nodes are logged in.
	ErrLastQuorum = errors.New("cluster would lose its quorum")
	// ErrShuttingDown: the server is stopping; another one takes over.
	ErrShuttingDown = errors.New("server is shutting down")
	// ErrUnavailable: the server cannot be reached or gave no answer in time.
	ErrUnavailable = errors.New("no answer")
	// ErrCorrupt: stored data failed its check.
	ErrCorrupt = errors.New("stored data is corrupt")
	// ErrExists: the lockspace exists already.
	ErrExists = errors.New("lockspace exists already")
	// ErrTimedOut: the request waited until its own timeout.
	ErrTimedOut = errors.New("request timed out")
	// ErrNoJournal: every journal of the file system is used by a mount: unmount on
	// another node, or add journals.
	ErrNoJournal = errors.New("no journal is left")
	// ErrNotRecovering: the session is not recovering this journal.
	ErrNotRecovering = errors.New("no journal recovery is pending")
	// ErrMounted: the node has the lockspace mounted already.
	ErrMounted = errors.New("lockspace is mounted on this node already")
	// ErrNotMounted: the session does not mount the lockspace.
	ErrNotMounted = errors.New("lockspace is not mounted")
	// ErrFenceLied: a fence reported that the node lost its power, but the node logs in
	// with the same boot id.
	ErrFenceLied = errors.New("fence did not cut the power")
	// ErrPaused: automatic expiry and fencing are paused.
	ErrPaused = errors.New("automatic fencing is paused")
	// ErrLease: a join under the policy lease must name a time-to-live, not shorter
	// than the cluster's expiry time and not longer than a day; no other policy has
	// one.
	ErrLease = errors.New("lease duration is invalid for this policy")
	// ErrNoProof: under the policy lease nothing proves that a failed node can no longer
	// write, so such a lockspace has no journals: use another policy.
	ErrNoProof = errors.New("lockspace under the policy lease has no journals")
	// ErrMaxLocks is ErrLimit for the setting max_locks.
	ErrMaxLocks = fmt.Errorf("%w: max_locks", ErrLimit)
	// ErrMaxResources is ErrLimit for the setting max_resources.
	ErrMaxResources = fmt.Errorf("%w: max_resources", ErrLimit)
	// ErrMaxLockspaces is ErrLimit for the setting max_lockspaces.
	ErrMaxLockspaces = fmt.Errorf("%w: max_lockspaces", ErrLimit)
	// ErrMaxSessions is ErrLimit for the setting max_sessions.
	ErrMaxSessions = fmt.Errorf("%w: max_sessions", ErrLimit)
	// ErrNodeShare is ErrLimit for a user of a node who has its share of max_sessions or
	// max_lockspaces; the rest is kept for other nodes.
	ErrNodeShare = fmt.Errorf("%w: this user's or node's share of max_sessions or max_lockspaces", ErrLimit)
	// ErrUnconfirmed: the session has too many replies that it has not confirmed; attach again
	// and confirm them.
	ErrUnconfirmed = errors.New("too many replies are not confirmed")
	// ErrNotRedundant: locks are served, but a lock server is missing or contradicts the others.
	ErrNotRedundant = errors.New("a lock server is missing")
	// ErrNotProtected: a program whose end releases its locks cannot mount a file system; log it
	// in with client.FenceNode.
	ErrNotProtected = errors.New("the exit of this application would release the locks of a mounted file system")
	// ErrNodeNumber: the nodeid in nodes.ccs was changed, or is that of another node.
	ErrNodeNumber = errors.New("nodeid conflicts with an assigned node ID")
	// ErrNoFence: a machine without a fence device may only join lockspaces with leases, and must ask for them.
	ErrNoFence = errors.New("this machine has no fence device, so it may only join lockspaces with the policy lease")
	// ErrLevel: a lock server may still run a version that does not know this; finish the upgrade.
	ErrLevel = errors.New("unavailable until the upgrade of the lock servers is finished, see gulm_tool upgrade status")
	// ErrWatchdogPinned: the lock servers rely on the node's watchdog after a power failure, and only all of them together can end that.
	ErrWatchdogPinned = errors.New("this node needs its former watchdog to use locks until all lock servers are back, see gulm_tool status")
	// ErrInternal: a fault of the program; the server's log has the details.
	ErrInternal = errors.New("internal error")
)
