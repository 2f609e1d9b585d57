package client

import (
	"context"

	"lock_gulmd/client/internal/session"
)

// Recovery is a journal to be replayed.
type Recovery struct {
	// JID is the number of the journal.
	JID int
	// Node and Incarnation say who had the journal last. Node is "(unknown)" if the lock servers may have lost that with
	// entries of their log. The journal may be clean then.
	Node        string
	Incarnation uint64
}

// MountOptions says how a file system is mounted.
type MountOptions struct {
	// Journals is how many journals the file system has, 1 to 1024. A spectator may leave it 0.
	Journals int
	// Spectator mounts read-only, without a journal. A spectator is never the first mounter, and
	// replays no journals.
	Spectator bool
	// OnRecover replays the journal of a node that failed or withdrew. All mounters need it, except
	// spectators. It is called in a new goroutine for each journal, after the fence of the node has
	// succeeded. It can take locks with DuringRecovery in spite of retained locks.
	//
	// nil says that the journal is replayed: the retained locks of the node are released. After an
	// error another node replays the journal. After ErrLater, RecoveryDone reports the end.
	//
	// ctx ends when this node must stop writing: with Unmount, Withdraw and Logout, which wait until
	// OnRecover has returned, and when the node's locks are in doubt (cause ErrLost). In that case
	// OnRecover is called again when the locks are safe. OnRecover may call these three itself, with ctx,
	// when it has stopped writing.
	OnRecover func(ctx context.Context, r Recovery) error
}

// Mount is a mounted file system. It ends with Unmount, Withdraw or the session.
type Mount session.Mount

func (m *Mount) engine() *session.Mount { return (*session.Mount)(m) }

// Mount mounts the file system of the lockspace, and waits as long as ctx allows: until the first
// mounter has replayed all journals, and the nodes that had the file system mounted before are
// fenced. The first mounter (Mount.First) replays all journals and then calls OthersMayMount. Mount does
// not succeed while the node's locks are in doubt.
//
// Behind a node daemon, Config.OnEnd must be FenceNode, since the exit of the process would otherwise release the locks of a dirty journal.
//
// Errors: ErrInvalid; ErrMounted if a process of this node has mounted it already; ErrNoJournal if
// live nodes have all journals; gulmerr.ErrPolicy if the file system had more journals before;
// gulmerr.ErrNoProof under PolicyLease; ErrNoLockspace; ctx's, after which the request is withdrawn;
// what ended the session.
func (ls *Lockspace) Mount(ctx context.Context, opts MountOptions) (*Mount, error) {
	m, err := ls.engine().Mount(ctx, opts.engine())
	return (*Mount)(m), err
}

// RecoveryDone reports the end of a recovery for which OnRecover returned ErrLater. If failure is
// nil the journal is replayed. Errors: gulmerr.ErrNotRecovering if this node does not replay the
// journal; ctx's, after which the request goes on; what ended the mount or the session.
func (m *Mount) RecoveryDone(ctx context.Context, jid int, failure error) error {
	return m.engine().RecoveryDone(ctx, jid, failure)
}

// OthersMayMount is for the first mounter, when it has replayed all journals: the retained locks in
// the lockspace are released, and others may mount. Errors: gulmerr.ErrNotRecovering if this is not
// the first mounter; ctx's, after which the request goes on; what ended the mount or the session.
func (m *Mount) OthersMayMount(ctx context.Context) error { return m.engine().OthersMayMount(ctx) }

// Unmount ends the mount cleanly. The caller has stopped all I/O, and its journal needs no replay once
// Cache.OnGiveBack has run for all locks, which Unmount awaits first. Journals that this node replays go to other
// nodes. The locks that callers hold stay, and the node stays in the lockspace.
//
// Errors: ErrNotMounted if the mount has ended before; ctx's, after which the request goes on; what
// ended the session. After an error other than ErrNotMounted it can be called again.
func (m *Mount) Unmount(ctx context.Context) error { return m.engine().Unmount(ctx) }

// Withdraw gives up the lockspace as if the node had failed there only: its locks are retained until
// another node has replayed its journal. The caller has stopped all I/O to the file system, and is
// not fenced, unless the servers may have lost log entries meanwhile. For this process the locks and
// the lockspace end at once, even if ctx ends. The node can mount the file system again when its
// journal is recovered, or as the first mounter. Errors as for Unmount. Once Unmount has sent its request,
// Withdraw returns ErrNotMounted and the locks stay.
func (m *Mount) Withdraw(ctx context.Context) error { return m.engine().Withdraw(ctx) }

// JID returns the number of the mount's journal, -1 for a spectator.
func (m *Mount) JID() int { return m.engine().JID() }

// First reports whether this is the first mounter, who still has to replay all journals and to call
// OthersMayMount.
func (m *Mount) First() bool { return m.engine().First() }

// Lockspace returns the lockspace that is mounted.
func (m *Mount) Lockspace() *Lockspace { return (*Lockspace)(m.engine().Lockspace()) }
