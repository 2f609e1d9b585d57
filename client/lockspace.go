package client

import (
	"context"
	"time"

	"lock_gulmd/client/internal/session"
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
// given back at Unlock. So is a lock that writes its value block. The servers count a kept lock as held; DESIGN.md lists where that shows.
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
	// A call starts only while Node.Valid returns nil. While the locks are in doubt it is delayed, and the node keeps the lock. There
	// is no call after the end of the session or of its lease, or for LeaveForce and Withdraw: discard what is cached then. The locks can fall into
	// doubt during a call, so a long one checks Node.Valid before each write. After ErrLost it waits until Valid returns something
	// else, since the lock is given back when it returns.
	OnGiveBack func(name string, held, left Mode)
}

// The defaults of Cache.
const (
	DefaultCacheSize = 100000
	DefaultCacheIdle = 10 * time.Second
)

// LeaveForce leaves the lockspace with all locks of this node there. Their contexts end
// (ErrUnlocked), calls that wait for one fail with ErrNoLockspace, and value blocks that one of
// them could have written are marked as not valid. The caller has stopped using what the locks
// protect. Errors as for Leave; ErrInUse only if the lockspace is mounted.
func (ls *Lockspace) LeaveForce(ctx context.Context) error { return ls.engine().LeaveForce(ctx) }

// Purge releases the orphans that an earlier session has left to this node (see Persistent), in
// all lockspaces, or those of all sessions with 0. It returns how many there were. Value blocks
// that one of them could have written are marked as not valid. Errors: ctx's, after which the
// request goes on; what ended the session.
func (n *Node) Purge(ctx context.Context, session uint64) (int, error) {
	return n.engine().Purge(ctx, session)
}

// SetEntry is one lock of a set.
type SetEntry struct {
	// Name of the resource, 1 to 255 bytes; the names of a set are all different.
	Name string
	// Mode is required: NL, the zero value, is ErrInvalid.
	Mode Mode
	// Flags apply to this lock, together with the options of the set.
	Flags Flag
}

// LockSet takes several locks, all or none, and returns them in the order of the entries.
// They are ordinary locks. It asks for them in the order of their names, for each when the
// one before is granted, so sets never deadlock with each other if their callers hold no other
// locks. While it waits it holds the earlier ones; their blocking callbacks are kept until the set
// is complete.
//
// Options and errors are those of Lock, for each of the locks; but WithTimeout bounds the
// whole, by the clock of this process. A deadlock with locks that are not in a set is found
// only if both sides use WithOwner. After an error nothing is held, and the text says which
// lock failed. Locks that an earlier process has left (KeepLocks) stay with the node then, but
// in the mode that the set has asked for if that was granted.
func (ls *Lockspace) LockSet(ctx context.Context, entries []SetEntry, options ...Option) ([]*Lock, error) {
	locks, err := ls.engine().LockSet(ctx, each(entries, SetEntry.engine), each(options, Option.engine)...)
	return each(locks, lockOf), err
}

// TryLockSet is LockSet without waiting for other holders: ErrTryFailed if one of the locks is
// not free. It asks for all of them at once. Two of them at the same time may both fail.
func (ls *Lockspace) TryLockSet(ctx context.Context, entries []SetEntry, options ...Option) ([]*Lock, error) {
	locks, err := ls.engine().TryLockSet(ctx, each(entries, SetEntry.engine), each(options, Option.engine)...)
	return each(locks, lockOf), err
}

// Lockspace is a set of resources that the node has joined.
type Lockspace session.Lockspace

func (ls *Lockspace) engine() *session.Lockspace { return (*session.Lockspace)(ls) }

// Join joins the lockspace of this name, 1 to 64 bytes, and creates it if it does not exist.
//
// Errors: ErrInvalid; ErrInUse if this Node has joined it already: parts of a program that know nothing of
// each other have a Node each; gulmerr.ErrPolicy if it exists
// with another Policy, Lease or ValueLen; gulmerr.ErrLease if Lease does not match the policy or
// is too short; ErrExists and ErrNoLockspace as the options say; ErrLimit; ctx's; what ended the
// session. If ctx ends first, and joining succeeds after that, the lockspace is left again.
func (n *Node) Join(ctx context.Context, name string, opts JoinOptions) (*Lockspace, error) {
	space, err := n.engine().Join(ctx, name, opts.engine())
	return (*Lockspace)(space), err
}

// Leave leaves the lockspace. All locks must be unlocked before (ErrInUse). Other errors:
// ErrNoLockspace if it was left already; ctx's, after which the request goes on; what ended the
// session.
func (ls *Lockspace) Leave(ctx context.Context) error { return ls.engine().Leave(ctx) }

// Lockspace returns the lockspace of this name, false unless this Node has joined it.
func (n *Node) Lockspace(name string) (*Lockspace, bool) {
	space, ok := n.engine().Lockspace(name)
	return (*Lockspace)(space), ok
}

// Name returns the lockspace's name.
func (ls *Lockspace) Name() string { return ls.engine().Name() }

// Node returns the node that joined.
func (ls *Lockspace) Node() *Node { return (*Node)(ls.engine().Node()) }

// Lock takes a lock on the resource of this name, 1 to 255 bytes, and waits as long as ctx allows.
// Several locks on one name conflict with each other like those of different nodes, so that goroutines can
// exclude each other. One that requests a lock which it holds itself waits until ctx ends, unless
// WithOwner names it: then it gets ErrDeadlock at once. Lock does not return a lock while the node's locks
// are in doubt.
//
// Errors: ErrInvalid; ErrLimit; ErrDeadlock; ErrTimedOut; ErrNoLockspace if the lockspace was
// left; what ended the session; ctx's. If ctx ends first, Lock returns at once and the request is
// withdrawn in the background; a lock that is granted before that is unlocked.
func (ls *Lockspace) Lock(ctx context.Context, name string, mode Mode, options ...Option) (*Lock, error) {
	l, err := ls.engine().Lock(ctx, name, session.Mode(mode), each(options, Option.engine)...)
	return (*Lock)(l), err
}

// TryLock is Lock without waiting for other holders: ErrTryFailed if the lock is not free. It
// still waits for the servers' answer.
func (ls *Lockspace) TryLock(ctx context.Context, name string, mode Mode, options ...Option) (*Lock, error) {
	l, err := ls.engine().TryLock(ctx, name, session.Mode(mode), each(options, Option.engine)...)
	return (*Lock)(l), err
}

// JoinOptions has the settings for Node.Join. The zero value joins or creates a lockspace with the
// defaults.
type JoinOptions struct {
	// Policy is what must happen before the locks of a failed node are released. All nodes must give the
	// same policy.
	Policy Policy
	// Lease is the time-to-live for PolicyLease, which requires one for a new lockspace: from
	// Node.Expiry to one day, rounded up to milliseconds. 0 means that of the existing lockspace.
	Lease time.Duration
	// Exclusive fails with ErrExists if the lockspace exists, Existing with ErrNoLockspace if it does
	// not. Both together are ErrInvalid.
	Exclusive, Existing bool
	// KeepValues keeps value blocks of resources without a lock. The session that creates the lockspace decides that, and Join fails
	// with ErrPolicy if the lockspace exists without the option: so set it in every program.
	// Once the lock servers may have lost log entries, blocks that were never written have ValueNotValid.
	KeepValues bool
	// FairRanges grants byte ranges first come, first served: a free range is not granted either while an
	// earlier request that conflicts waits. Without it only held ranges conflict, as on Linux, and readers
	// may keep a writer waiting. It counts only between owners that hold nothing. As with KeepValues, the session that creates
	// the lockspace decides, or Join fails. With a Cache, set it in every session: no file is delegated then.
	FairRanges bool
	// ValueLen is the length of value blocks in bytes, 1 to 255. 0 means that of the lockspace, 32 for a
	// new one.
	ValueLen int
	// Cache, if not nil, keeps locks on this node after Unlock, and files whose byte ranges only this node uses, until
	// others want them.
	Cache *Cache
	// OnBlocking, if not nil, replaces Lock.Blocking in this lockspace: it is called when requests wait
	// for a lock to give way to a mode. If several wait, there is one call with a mode that covers them
	// all.
	//
	// One goroutine makes the calls for all lockspaces of the node, after the lock is granted, but maybe
	// before Lock has returned it. OnBlocking may call anything; what waits delays the calls for
	// other locks. A call is delayed while the node's locks are in doubt, and dropped if its lock has ended.
	OnBlocking func(l *Lock, wanted Mode)
	// OnResult gets the results of StartLock, StartConvert and StartUnlock: nil, or the error that Lock,
	// Convert or UnlockWait would have returned. The goroutine of OnBlocking calls it, so that there is one
	// order of results and blocking callbacks: that of the servers for each lock. While the node's locks are in
	// doubt, a grant is delayed together with the results after it. It becomes an error if the session ends
	// first, or LeaveForce or Withdraw ends the lock.
	OnResult func(l *Lock, err error)
}

// Policy is what must happen before the locks of a failed node are released.
type Policy int32

const (
	// PolicyFence: the node's fence must have succeeded.
	PolicyFence Policy = Policy(session.PolicyFence)
	// PolicyManual: an operator must acknowledge that the node is down (gulm_tool ack), or that it has
	// booted again, even if fence agents have succeeded. Until then its locks block all nodes, also its own
	// next incarnation, and its journal is not replayed. A node that is in such lockspaces only is not
	// fenced by agents, unless the lock servers may have lost log entries and the node does not report to them.
	PolicyManual Policy = Policy(session.PolicyManual)
	// PolicyLease: JoinOptions.Lease must have passed since the last sign of life.
	//
	// THE NODE IS NOT FENCED: if it is cut off or stopped, it may go on writing when other nodes have got
	// its locks. The node learns before that time that its locks are lost, but a stopped process learns
	// nothing, and a write that is already on its way still arrives. So the storage must check Lock.Token
	// with every write, and refuse one with a smaller token than it has seen. Tokens only grow.
	//
	// The exception is possible log loss: a node that does not report to the lock servers then is fenced if it
	// has a fence method.
	//
	// A node that is in such lockspaces only may log in again, without a reboot, when its leases have
	// ended. Such lockspaces cannot be mounted (gulmerr.ErrNoProof).
	PolicyLease Policy = Policy(session.PolicyLease)
)
