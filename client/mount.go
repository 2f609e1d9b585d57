package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

// ErrLater is what MountOptions.OnRecover returns if the recovery goes on elsewhere, and
// Mount.RecoveryDone will report its end.
var ErrLater = errors.New("the end of the recovery is reported later")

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
	// OnRecover has returned, and when the node's locks are lost (cause ErrLost). In that case
	// OnRecover is called again when the locks are safe. OnRecover may call these three itself, with ctx,
	// when it has stopped writing.
	OnRecover func(ctx context.Context, r Recovery) error
}

// mountPhase is the state of a Mount.
type mountPhase uint8

const (
	mountRequested mountPhase = iota
	mountHeld
	mountGone
)

// Mount is a mounted file system. It ends with Unmount, Withdraw or the session.
type Mount struct {
	space *Lockspace
	opts  MountOptions
	// ctx ends the calls of OnRecover, replays waits for them, and running counts them.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	replays sync.WaitGroup
	running atomic.Int32
	// endsBy is UNMOUNT or WITHDRAW once one of them has begun, which excludes the other. The session's mutex guards it.
	endsBy gulmv1.Op

	// The session's mutex protects the rest.
	phase mountPhase
	req   *stream.Request
	// queued: the servers have answered that the request waits.
	queued bool
	jid    int
	first  bool
	err    error
	// answered is closed when the mount is granted or refused.
	answered chan struct{}
	// recovering has the journals that this node replays.
	recovering map[int]bool
}

// Mount mounts the file system of the lockspace, and waits as long as ctx allows: until the first
// mounter has replayed all journals, and the nodes that had the file system mounted before are
// fenced. The first mounter (Mount.First) replays all journals and then calls OthersMayMount. Mount does
// not succeed while the node's locks are lost.
//
// Behind a node daemon, Config.OnEnd must be FenceNode, since the exit of the process would otherwise release the locks of a dirty journal.
//
// Errors: ErrInvalid; ErrMounted if a process of this node has mounted it already; ErrNoJournal if
// live nodes have all journals; gulmerr.ErrPolicy if the file system had more journals before;
// gulmerr.ErrNoProof under PolicyLease; ErrNoLockspace; ctx's, after which the request is withdrawn;
// what ended the session.
func (ls *Lockspace) Mount(ctx context.Context, opts MountOptions) (*Mount, error) {
	if err := ls.node.jobs.Family.HideLogin(); err != nil {
		return nil, err
	}
	m, err := ls.startMount(ctx, opts)
	if err != nil {
		return nil, fmt.Errorf("mount %q: %w", ls.name, err)
	}
	select {
	case <-m.answered:
	case <-ctx.Done():
		if m.abandon() {
			return nil, fmt.Errorf("mount %q: %w", ls.name, context.Cause(ctx))
		}
	}

	if err := m.awaitValid(ctx); err != nil {
		return nil, fmt.Errorf("mount %q: %w", ls.name, err)
	}
	ls.node.core.Log.Info("mounted", "lockspace", ls.name, "jid", m.jid, "first", m.First())
	return m, nil
}

// awaitValid returns the result of a mount that is answered. As for a lock, a grant counts only while the node's locks are not
// lost: the first mounter replays journals at once.
func (m *Mount) awaitValid(ctx context.Context) error {
	n := m.space.node
	n.core.Mu.Lock()
	err := m.err
	n.core.Mu.Unlock()
	if err != nil {
		return err
	}
	if err = n.core.Live.Wait(ctx); err == nil {
		return nil
	}

	m.cancelReplays()
	m.replays.Wait()
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if m.phase == mountHeld {
		m.giveUp()
	}
	return err
}

// startMount queues the request to mount.
func (ls *Lockspace) startMount(ctx context.Context, opts MountOptions) (*Mount, error) {
	if opts.Journals < 0 || !opts.Spectator && (opts.Journals == 0 || opts.OnRecover == nil) {
		return nil, gulmerr.New(ErrInvalid, "Journals and OnRecover are required, except for spectators")
	}
	slot, err := ls.core.LockForRequest(ctx)
	if err != nil {
		return nil, err
	}
	defer slot.Unlock()
	if ls.mount != nil {
		return nil, ErrMounted
	}

	n := ls.node
	m := &Mount{space: ls, opts: opts, jid: -1, answered: make(chan struct{}), recovering: map[int]bool{}}
	m.ctx, m.cancel = context.WithCancelCause(n.core.Context())
	flags := gulmv1.MountFlag_MOUNT_FLAG_NONE
	if opts.Spectator {
		flags = gulmv1.MountFlag_MOUNT_FLAG_SPECTATOR
	}
	m.req = &stream.Request{Droppable: true, HasSlot: slot.Use(), Done: m.handleReply, Msg: &gulmv1.Request{
		Op: gulmv1.Op_OP_MOUNT, Lockspace: ls.core.Number(), Flags: uint32(flags), Journals: uint32(opts.Journals),
	}}
	ls.mount = m
	n.core.Pipe.Push(m.req)
	return m, nil
}

// handleReply takes the reply to MOUNT. After QUEUED an event follows.
func (m *Mount) handleReply(reply *gulmv1.Reply, err error) {
	switch {
	case m.phase != mountRequested:
	case err == nil && reply.GetOutcome() == gulmv1.Outcome_OUTCOME_QUEUED:
		m.queued = true
	default:
		if err = core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_MOUNTED); err != nil {
			if errors.Is(err, gulmerr.ErrNotProtected) {
				err = fmt.Errorf("%w: %w", err, gulmerr.New(ErrInvalid, "set Config.OnEnd to FenceNode"))
			}
			m.remove(err)
			return
		}
		first := gulmv1.Status(reply.GetStatus())&gulmv1.Status_STATUS_FIRSTMOUNTER != 0
		m.grant(int(reply.GetNumber()), first)
	}
}

// grant gives the mount its journal.
func (m *Mount) grant(jid int, first bool) {
	m.phase, m.first = mountHeld, first
	if !m.opts.Spectator {
		m.jid = jid
	}
	close(m.answered)
}

// remove takes the mount from its lockspace, and ends the calls of OnRecover.
func (m *Mount) remove(err error) {
	if m.phase == mountRequested {
		close(m.answered)
	}
	m.phase, m.err = mountGone, err
	if m.space.mount == m {
		m.space.mount = nil
	}
	m.cancel(err)
}

// abandon withdraws a mount whose caller returns. It returns false if the mount was granted or
// refused already.
func (m *Mount) abandon() bool {
	n := m.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if m.phase != mountRequested {
		return false
	}
	m.giveUp()
	return true
}

// giveUp ends a mount that no caller has had.
func (m *Mount) giveUp() {
	if pipe := &m.space.node.core.Pipe; m.phase == mountHeld || !pipe.RemoveUnsent(m.req) {
		pipe.Push(&stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_UNMOUNT, Lockspace: m.space.core.Number()}})
	}
	m.remove(gulmerr.ErrCanceled)
}

// handleEvent takes an event of the mount. Unless the mount is queued, MOUNTED is a repetition, or about an earlier mount.
func (m *Mount) handleEvent(e *gulmv1.JournalEvent) {
	switch {
	case e.GetKind() == gulmv1.JournalEventKind_JOURNAL_EVENT_KIND_MOUNTED && m.phase == mountRequested && m.queued:
		m.grant(int(e.GetJid()), e.GetFirst())
	case e.GetKind() == gulmv1.JournalEventKind_JOURNAL_EVENT_KIND_RECOVER && m.phase == mountHeld:
		m.startReplay(Recovery{JID: int(e.GetJid()), Node: e.GetNode(), Incarnation: e.GetIncarnation()})
	}
}

// startReplay starts the replay of a journal, unless the event was a repetition.
func (m *Mount) startReplay(r Recovery) {
	if m.recovering[r.JID] || m.opts.OnRecover == nil || m.ctx.Err() != nil {
		return
	}
	m.recovering[r.JID] = true
	m.running.Add(1)
	m.replays.Add(1)
	m.space.node.replays.Add(1)
	ended := sync.OnceFunc(func() {
		m.running.Add(-1)
		m.replays.Done()
		m.space.node.replays.Done()
	})
	go func() {
		defer ended()
		m.replay(context.WithValue(m.ctx, replayKey{}, ended), r)
	}()
}

// replayKey is the key of the function that lets others go on, in the context of OnRecover.
type replayKey struct{}

// leaveReplay is for calls that wait for the end of recoveries. If ctx is that of one, the caller has
// stopped writing, is not waited for, and the result is true.
func leaveReplay(ctx context.Context) bool {
	ended, isReplay := ctx.Value(replayKey{}).(func())
	if isReplay {
		ended()
	}
	return isReplay
}

// replay calls OnRecover and reports to the servers how it ended. If the node's locks were lost
// meanwhile, it calls OnRecover again.
func (m *Mount) replay(ctx context.Context, r Recovery) {
	n := m.space.node
	log := n.core.Log.With("lockspace", m.space.name, "jid", r.JID, "failed", r.Node, "incarnation", r.Incarnation)
	for {
		if n.core.Live.Wait(ctx) != nil {
			return
		}

		log.Info("journal recovery begins")
		_, alive := n.core.Live.Current()
		running, cancel := context.WithCancelCause(ctx)
		stop := context.AfterFunc(alive, func() { cancel(context.Cause(alive)) })
		err := m.opts.OnRecover(running, r)
		interrupted := alive.Err() != nil // running follows only a moment later
		stop()
		cancel(nil)

		switch {
		case errors.Is(err, ErrLater), ctx.Err() != nil:
			return
		case err != nil && interrupted:
			continue
		}
		log.Info("journal recovery ended", "err", err)
		if err := m.RecoveryDone(ctx, r.JID, err); err != nil && ctx.Err() == nil {
			log.Warn("end of the journal recovery is not accepted", "err", err)
		}
		return
	}
}

// RecoveryDone reports the end of a recovery for which OnRecover returned ErrLater. If failure is
// nil the journal is replayed. Errors: gulmerr.ErrNotRecovering if this node does not replay the
// journal; ctx's, after which the request goes on; what ended the mount or the session.
func (m *Mount) RecoveryDone(ctx context.Context, jid int, failure error) error {
	reason := ""
	if failure != nil {
		reason = cmp.Or(text.Clip(failure.Error(), locks.MaxValueLen), "failed without a reason")
	}
	msg := &gulmv1.Request{Op: gulmv1.Op_OP_RECOVERED, Jid: uint32(jid), Value: []byte(reason)}
	err := m.ask(ctx, msg, func(error) { delete(m.recovering, jid) })
	if err != nil {
		return fmt.Errorf("recovery of journal %d of %q: %w", jid, m.space.name, err)
	}
	return nil
}

// OthersMayMount is for the first mounter, when it has replayed all journals: the retained locks in
// the lockspace are released, and others may mount. Errors: gulmerr.ErrNotRecovering if this is not
// the first mounter; ctx's, after which the request goes on; what ended the mount or the session.
func (m *Mount) OthersMayMount(ctx context.Context) error {
	err := m.ask(ctx, &gulmv1.Request{Op: gulmv1.Op_OP_MOUNTED}, func(err error) {
		if err == nil {
			m.first = false
		}
	})
	if err != nil {
		return fmt.Errorf("mount %q: %w", m.space.name, err)
	}
	return nil
}

// Unmount ends the mount cleanly. The caller has stopped all I/O, and its journal needs no replay once
// Cache.OnGiveBack has run for all locks, which Unmount awaits first. Journals that this node replays go to other
// nodes. The locks that callers hold stay, and the node stays in the lockspace.
//
// Errors: ErrNotMounted if the mount has ended before; ctx's, after which the request goes on; what
// ended the session. After an error other than ErrNotMounted it can be called again.
func (m *Mount) Unmount(ctx context.Context) error {
	if err := m.afterReplays(ctx, m.flushAndUnmount); err != nil {
		return fmt.Errorf("unmount %q: %w", m.space.name, err)
	}
	return nil
}

// flushAndUnmount waits for OnGiveBack first: until then the journal is dirty.
func (m *Mount) flushAndUnmount(ctx context.Context) error {
	n := m.space.node
	var flushed <-chan struct{}
	n.core.Mu.Lock()
	if m.space.locks.WritesBack() && m.phase == mountHeld && m.endsBy == 0 {
		flushed = m.space.locks.FlushAll()
	}
	n.core.Mu.Unlock()
	if flushed == nil {
		return m.unmount(ctx)
	}
	return goOn(ctx, func() error {
		select {
		case <-flushed:
		case <-n.core.Ended():
		}
		return m.unmount(ctx)
	})
}

// unmount sends the request, unless a withdrawal has begun: then the journal is dirty.
func (m *Mount) unmount(ctx context.Context) error {
	n := m.space.node
	n.core.Mu.Lock()
	if m.endsBy == gulmv1.Op_OP_WITHDRAW {
		n.core.Mu.Unlock()
		return ErrNotMounted
	}
	m.endsBy = gulmv1.Op_OP_UNMOUNT
	n.core.Mu.Unlock()
	return m.ask(ctx, &gulmv1.Request{Op: gulmv1.Op_OP_UNMOUNT}, m.handleEnd)
}

// Withdraw gives up the lockspace as if the node had failed there only: its locks are retained until
// another node has replayed its journal. The caller has stopped all I/O to the file system, and is
// not fenced, unless the servers may have lost log entries meanwhile. For this process the locks and
// the lockspace end at once, even if ctx ends. The node can mount the file system again when its
// journal is recovered, or as the first mounter. Errors as for Unmount. Once Unmount has sent its request,
// Withdraw returns ErrNotMounted and the locks stay.
func (m *Mount) Withdraw(ctx context.Context) error {
	ends, err := m.startWithdraw()
	for _, end := range ends {
		end(ErrUnlocked)
	}
	if err == nil {
		err = m.afterReplays(ctx, m.withdraw)
	}
	if err != nil {
		return fmt.Errorf("withdraw from %q: %w", m.space.name, err)
	}
	m.space.node.core.Log.Warn("withdrawn", "lockspace", m.space.name, "jid", m.jid)
	return nil
}

// startWithdraw removes the locks, so that no unlock can overtake the request. The servers keep them for a replay that still runs.
// The caller ends their contexts.
func (m *Mount) startWithdraw() (ends []context.CancelCauseFunc, err error) {
	ls, n := m.space, m.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if n.core.Cause() != nil || m.phase != mountHeld || m.endsBy == gulmv1.Op_OP_UNMOUNT {
		return nil, cmp.Or(n.core.Cause(), ErrNotMounted)
	}
	if m.endsBy == gulmv1.Op_OP_WITHDRAW {
		return nil, nil
	}
	m.endsBy = gulmv1.Op_OP_WITHDRAW
	m.cancel(ErrNotMounted) // before a replay can fail for the end of its locks, and report that
	ls.core.BeginWithdrawal()
	return ls.locks.RemoveLocks(nil, ErrNoLockspace), nil
}

// withdraw sends the request, and waits for its answer until ctx ends.
func (m *Mount) withdraw(ctx context.Context) error {
	err := m.ask(ctx, &gulmv1.Request{Op: gulmv1.Op_OP_WITHDRAW}, func(err error) {
		m.handleEnd(err)
		m.space.core.Remove(ErrNoLockspace)
	})
	if errors.Is(err, ErrNoLockspace) { // the request of an earlier call has ended it
		return ErrNotMounted
	}
	return err
}

// handleEnd takes the answer to UNMOUNT or WITHDRAW.
func (m *Mount) handleEnd(error) {
	if m.phase != mountGone {
		m.remove(ErrNotMounted)
	}
}

// cancelReplays ends the contexts of OnRecover. No replay starts after it.
func (m *Mount) cancelReplays() {
	n := m.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	m.cancel(ErrNotMounted)
}

// afterReplays ends the calls of OnRecover, and calls leave when they have returned. ctx ends only the caller's wait: a mount
// that replays no more must go, or the servers keep waiting for it.
func (m *Mount) afterReplays(ctx context.Context, leave func(context.Context) error) error {
	if leaveReplay(ctx) { // its context ends now, which is no reason to stop waiting
		deadline, limited := ctx.Deadline()
		if ctx = context.WithoutCancel(ctx); limited {
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, deadline)
			defer cancel()
		}
	}
	m.cancelReplays()
	if m.running.Load() == 0 {
		return leave(ctx) // so its request precedes the caller's next one, even if ctx has ended
	}
	return goOn(ctx, func() error {
		m.replays.Wait()
		return leave(ctx)
	})
}

// goOn returns the result of work, or the cause of ctx if that ends first. work goes on then.
func goOn(ctx context.Context, work func() error) error {
	result := make(chan error, 1)
	go func() { result <- work() }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// ask sends a request about the mount and waits for its answer, until ctx ends. onAnswer gets the
// error of the answer first, the mutex held.
func (m *Mount) ask(ctx context.Context, msg *gulmv1.Request, onAnswer func(error)) error {
	n := m.space.node
	n.core.Mu.Lock()
	if n.core.Cause() != nil || m.phase != mountHeld {
		defer n.core.Mu.Unlock()
		if n.core.Cause() != nil {
			return n.core.Cause()
		}
		return ErrNotMounted
	}
	msg.Lockspace = m.space.core.Number()
	answered := n.core.Submit(&stream.Request{Msg: msg}, gulmv1.Outcome_OUTCOME_NOTED, onAnswer)
	n.core.Mu.Unlock()
	_, err := core.AwaitAnswer(ctx, answered)
	return err
}

// JID returns the number of the mount's journal, -1 for a spectator.
func (m *Mount) JID() int { return m.jid }

// First reports whether this is the first mounter, who still has to replay all journals and to call
// OthersMayMount.
func (m *Mount) First() bool {
	n := m.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	return m.first
}

// Lockspace returns the lockspace that is mounted.
func (m *Mount) Lockspace() *Lockspace { return m.space }
