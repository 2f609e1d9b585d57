package session

import (
	"context"
	"fmt"
	"time"

	"lock_gulmd/client/internal/rangebook"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// The limits of names, bytes.
const (
	maxSpaceName = 64
	maxName      = 255
)

// spacePhase is the state of a Lockspace.
type spacePhase uint8

const (
	spaceJoining spacePhase = iota
	spaceJoined
	spaceLeaving
	spaceLeft
)

// Lockspace is a set of resources that the node has joined.
type Lockspace struct {
	node       *Node
	name       string
	onBlocking func(*Lock, Mode)
	onResult   func(*Lock, error)

	// The node's lock protects the rest.
	phase  spacePhase
	number uint32
	err    error // why joining or leaving failed, or what ended the session
	lease  leaseState
	// joinAbandoned: the caller of Join has returned, so the lockspace is left again.
	joinAbandoned bool
	// valueLen is the length of value blocks, 0 while it is not known.
	valueLen int
	// locks counts the locks of callers, abandoned those whose requests are being withdrawn.
	locks, abandoned int
	// answered is closed when JOIN, or LEAVE, is answered.
	answered chan struct{}
	// noneAbandoned, if not nil, is closed when abandoned becomes 0.
	noneAbandoned chan struct{}
	mount         *Mount // nil if the lockspace is not mounted
	gulm          *Gulm  // nil until it is used
	cache         *cache // nil without JoinOptions.Cache
	delegations   delegations
	book          rangebook.Book // the byte ranges that the servers have
	kernel        KernelSpace
	queued        map[string][]*claim // by resource, in the order of the servers' queue: see places.go
	warnedOfBusy  bool
}

// Join joins the lockspace of this name, 1 to 64 bytes, and creates it if it does not exist.
func (n *Node) Join(ctx context.Context, name string, opts JoinOptions) (*Lockspace, error) {
	if err := opts.check(name); err != nil {
		return nil, err
	}
	for {
		ls, answered, err := n.startJoin(ctx, name, opts)
		if err != nil {
			return nil, fmt.Errorf("join lockspace %q: %w", name, err)
		}
		if ls != nil {
			if ls, err = ls.awaitJoin(ctx, answered); err == nil && opts.Policy == PolicyLease && opts.Lease == 0 {
				ls.learnLease(ctx)
			}
			return ls, err
		}
		select {
		case <-answered:
		case <-ctx.Done():
			return nil, fmt.Errorf("join lockspace %q: %w", name, context.Cause(ctx))
		}
	}
}

// check returns what is wrong with the name or the options.
func (o *JoinOptions) check(name string) error {
	switch {
	case o.Cache != nil && (o.Cache.Size < 0 || o.Cache.Idle < 0 || o.Cache.Hold < 0 || o.Cache.Hold > maxHold):
		return gulmerr.New(ErrInvalid, "cache of lockspace %q: size and times must not be negative, and Hold not above %v", name, maxHold)
	case len(name) < 1 || len(name) > maxSpaceName:
		return gulmerr.New(ErrInvalid, "name of lockspace %q has %d bytes, must be 1 to %d", name, len(name), maxSpaceName)
	case o.Exclusive && o.Existing:
		return gulmerr.New(ErrInvalid, "lockspace %q cannot be both new and existing: remove Exclusive or Existing", name)
	case o.ValueLen < 0 || o.ValueLen > maxValueLen:
		return gulmerr.New(ErrInvalid, "value blocks of lockspace %q have %d bytes, must be 1 to %d, or 0 for the default",
			name, o.ValueLen, maxValueLen)
	case o.Lease < 0 || o.Lease > maxLease || o.Lease > 0 && o.Policy != PolicyLease:
		return gulmerr.New(gulmerr.ErrLease, "a lease of %v for lockspace %q: only PolicyLease has one, of at most %v",
			o.Lease, name, maxLease)
	}
	return nil
}

// startJoin queues the request to join. While the lockspace is being left it queues nothing, and ls is nil.
// answered is closed with the reply to the join or to that leave.
func (n *Node) startJoin(ctx context.Context, name string, opts JoinOptions) (ls *Lockspace, answered <-chan struct{}, err error) {
	slot, err := n.takeSlot(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer slot.releaseUnused()
	n.mu.Lock()
	defer n.mu.Unlock()

	old := n.spaces[name]
	switch {
	case n.err != nil:
		return nil, nil, n.err
	case opts.Cache != nil && n.cfg.OnEnd == KeepLocks:
		return nil, nil, gulmerr.New(ErrInvalid, "an application with KeepLocks cannot have a Cache: locks that nothing uses would stay with the node after its end")
	case old != nil && (old.phase == spaceLeaving || old.joinAbandoned):
		return nil, old.answered, nil
	case old != nil:
		return nil, nil, gulmerr.New(ErrInUse,
			"this session has joined it already: use that Lockspace, or log in again with Dial for a part of the application on its own")
	}

	ls = &Lockspace{node: n, name: name, onBlocking: opts.OnBlocking, onResult: opts.OnResult, valueLen: opts.ValueLen, answered: make(chan struct{}), queued: map[string][]*claim{}}
	ls.kernel.Lockspace = ls
	ls.lease.length = opts.Lease
	n.spaces[name] = ls
	if ls.cache = newCache(ls, opts.Cache); ls.cache != nil {
		ls.delegations = delegations{space: ls, files: map[string]*file{}, off: opts.FairRanges}
		if n.firstLock == 0 { // else ReleaseEarlier comes first
			ls.delegations.most = ls.cacheSize()
		}
		n.running.Go(func() { ls.cache.run(n.ctx) })
	}
	n.pipe.Push(&stream.Request{HasSlot: slot.use(), Done: ls.handleJoinReply, Msg: opts.request(name)})
	return ls, ls.answered, nil
}

// request returns the request to join.
func (o *JoinOptions) request(name string) *gulmv1.Request {
	return &gulmv1.Request{
		Op: gulmv1.Op_OP_JOIN, Name: []byte(name), Policy: gulmv1.Policy(o.Policy), Flags: o.flags(), ValueLen: uint32(o.ValueLen),
		LeaseMs: uint32((o.Lease + time.Millisecond - 1) / time.Millisecond),
	}
}

// flags returns the bits of JoinFlag.
func (o *JoinOptions) flags() uint32 {
	var bits gulmv1.JoinFlag
	if o.Exclusive {
		bits |= gulmv1.JoinFlag_JOIN_FLAG_EXCLUSIVE
	}
	if o.Existing {
		bits |= gulmv1.JoinFlag_JOIN_FLAG_EXISTING
	}
	if o.KeepValues {
		bits |= gulmv1.JoinFlag_JOIN_FLAG_KEEP_VALUES
	}
	if o.FairRanges {
		bits |= gulmv1.JoinFlag_JOIN_FLAG_FAIR_RANGES
	}
	return uint32(bits)
}

// awaitJoin waits for the answer to JOIN, until ctx ends.
func (ls *Lockspace) awaitJoin(ctx context.Context, answered <-chan struct{}) (*Lockspace, error) {
	n := ls.node
	select {
	case <-answered:
	case <-ctx.Done():
		n.mu.Lock()
		ls.joinAbandoned = ls.phase == spaceJoining
		abandoned := ls.joinAbandoned
		n.mu.Unlock()
		if abandoned {
			return nil, fmt.Errorf("join lockspace %q: %w", ls.name, context.Cause(ctx))
		}
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if ls.err != nil && ls.number == 0 {
		return nil, fmt.Errorf("join lockspace %q: %w", ls.name, ls.err)
	}
	return ls, nil
}

// handleJoinReply takes the reply to JOIN.
func (ls *Lockspace) handleJoinReply(reply *gulmv1.Reply, err error) {
	if err = checkOutcome(reply, err, gulmv1.Outcome_OUTCOME_JOINED); err != nil {
		ls.remove(err)
		return
	}
	ls.number = reply.GetNumber()
	if ls.joinAbandoned {
		ls.sendLeave(0) // its reply closes answered
		return
	}
	ls.phase = spaceJoined
	close(ls.answered)
}

// pushLeave queues the request to leave, and returns what is closed with the answer.
func (ls *Lockspace) pushLeave(flags gulmv1.LeaveFlag) <-chan struct{} {
	ls.answered, ls.err = make(chan struct{}), nil
	ls.sendLeave(flags)
	return ls.answered
}

func (ls *Lockspace) sendLeave(flags gulmv1.LeaveFlag) {
	ls.phase = spaceLeaving
	ls.node.pipe.Push(&stream.Request{Done: ls.handleLeaveReply, Msg: &gulmv1.Request{
		Op: gulmv1.Op_OP_LEAVE, Lockspace: ls.number, Flags: uint32(flags),
	}})
}

// handleLeaveReply takes the reply to LEAVE. If it refuses, the node stays in the lockspace.
func (ls *Lockspace) handleLeaveReply(reply *gulmv1.Reply, err error) {
	if err = checkOutcome(reply, err, gulmv1.Outcome_OUTCOME_LEFT); err == nil || ls.joinAbandoned {
		ls.remove(nil)
		return
	}
	ls.err = err
	ls.phase = spaceJoined
	close(ls.answered)
}

// remove takes the lockspace out of the tables of the node; err says why, nil after LEAVE.
func (ls *Lockspace) remove(err error) {
	if ls.phase == spaceLeft {
		return
	}
	ls.phase, ls.err = spaceLeft, err
	if ls.cache != nil {
		timing.WakeUp(ls.cache.wake)
	}
	ls.endRangeCalls()
	if ls.node.spaces[ls.name] == ls {
		delete(ls.node.spaces, ls.name)
	}
	select {
	case <-ls.answered:
	default:
		close(ls.answered)
	}
}

// endWithSession ends the lockspace, its mount, and calls that wait for them.
func (ls *Lockspace) endWithSession(err error) {
	if ls.mount != nil {
		ls.mount.remove(err)
	}
	ls.remove(err)
	if ls.noneAbandoned != nil {
		close(ls.noneAbandoned)
		ls.noneAbandoned = nil
	}
}

// Leave leaves the lockspace.
func (ls *Lockspace) Leave(ctx context.Context) error {
	for {
		answered, noneAbandoned, err := ls.startLeave()
		if err != nil {
			return fmt.Errorf("leave lockspace %q: %w", ls.name, err)
		}
		if answered != nil {
			return ls.awaitLeave(ctx, answered)
		}
		select {
		case <-noneAbandoned:
		case <-ctx.Done():
			return fmt.Errorf("leave lockspace %q: %w", ls.name, context.Cause(ctx))
		}
	}
}

// awaitLeave waits for the answer to LEAVE, until ctx ends.
func (ls *Lockspace) awaitLeave(ctx context.Context, answered <-chan struct{}) error {
	select {
	case <-answered:
	case <-ctx.Done():
		return fmt.Errorf("leave lockspace %q: %w", ls.name, context.Cause(ctx))
	}
	ls.node.mu.Lock()
	defer ls.node.mu.Unlock()
	if ls.err != nil {
		return fmt.Errorf("leave lockspace %q: %w", ls.name, ls.err)
	}
	return nil
}

// startLeave queues the request to leave, and returns what is closed with the answer. While
// requests are being withdrawn it returns what to wait for before the next attempt.
func (ls *Lockspace) startLeave() (answered, noneAbandoned <-chan struct{}, err error) {
	n := ls.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := ls.checkJoined(); err != nil {
		return nil, nil, err
	}

	switch {
	case ls.mount != nil:
		return nil, nil, gulmerr.New(ErrInUse, "it is mounted: unmount it first")
	case ls.locks > 0:
		return nil, nil, gulmerr.New(ErrInUse, "%d locks are held or requested: unlock them first", ls.locks)
	}
	ls.cache.giveAllBack()
	ls.delegations.giveBack(true)
	if ls.abandoned > 0 {
		return nil, ls.awaitNone(), nil
	}
	for _, c := range n.ranges {
		if c.space == ls && c.isAbandoned() {
			return nil, c.ended, nil
		}
	}
	return ls.pushLeave(0), nil, nil
}

// removeAbandoned counts a lock whose request has been withdrawn.
func (ls *Lockspace) removeAbandoned() {
	ls.abandoned--
	ls.node.noteProgress()
	if ls.abandoned == 0 && ls.noneAbandoned != nil {
		close(ls.noneAbandoned)
		ls.noneAbandoned = nil
	}
}

// awaitNoneAbandoned returns when no request for a lock is being withdrawn any more, or when ctx has ended.
func (n *Node) awaitNoneAbandoned(ctx context.Context) {
	for {
		none := n.firstAbandoned()
		if none == nil {
			return
		}
		select {
		case <-none:
		case <-ctx.Done():
			return
		}
	}
}

// firstAbandoned returns what is closed when one of the lockspaces has no request that is being withdrawn, nil if
// all are that far.
func (n *Node) firstAbandoned() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, ls := range n.spaces {
		if ls.abandoned > 0 {
			return ls.awaitNone()
		}
	}
	return nil
}

// awaitNone returns what is closed when no request is being withdrawn.
func (ls *Lockspace) awaitNone() <-chan struct{} {
	if ls.noneAbandoned == nil {
		ls.noneAbandoned = make(chan struct{})
	}
	return ls.noneAbandoned
}

// checkJoined returns nil if the servers take requests about the lockspace, else why not.
func (ls *Lockspace) checkJoined() error {
	switch {
	case ls.node.err != nil:
		return ls.node.err
	case ls.phase != spaceJoined:
		return ErrNoLockspace
	}
	return nil
}

// lockForRequest waits for a slot for a request about the lockspace, and locks the node. The
// caller unlocks it with slot.unlock.
func (ls *Lockspace) lockForRequest(ctx context.Context) (*slot, error) {
	slot, err := ls.node.takeSlot(ctx)
	if err != nil {
		return nil, err
	}
	return ls.lockWith(slot)
}

// lockForRelease is lockForRequest for a request that goes on after ctx has ended: it takes no slot then.
func (ls *Lockspace) lockForRelease(ctx context.Context) (*slot, error) {
	taken, err := ls.node.takeSlot(ctx)
	if err != nil {
		taken = &slot{node: ls.node, none: true}
	}
	return ls.lockWith(taken)
}

func (ls *Lockspace) lockWith(slot *slot) (*slot, error) {
	ls.node.mu.Lock()
	if err := ls.checkJoined(); err != nil {
		slot.unlock()
		return nil, err
	}
	return slot, nil
}

// ask sends a request about the lockspace and waits for its answer, until ctx ends. The error is
// nil if the reply has the wanted outcome. onSuccess, unless nil, is called with the request then,
// the node's lock held.
func (ls *Lockspace) ask(
	ctx context.Context, msg *gulmv1.Request, want gulmv1.Outcome, onSuccess func(*stream.Request),
) (*gulmv1.Reply, error) {
	slot, err := ls.lockForRequest(ctx)
	if err != nil {
		return nil, err
	}
	return awaitAnswer(ctx, ls.submit(slot, msg, want, onSuccess))
}

// submit queues a request about the lockspace, and unlocks the node.
func (ls *Lockspace) submit(slot *slot, msg *gulmv1.Request, want gulmv1.Outcome, onSuccess func(*stream.Request)) <-chan answer {
	defer slot.unlock()
	msg.Lockspace = ls.number
	r := &stream.Request{HasSlot: slot.use(), Msg: msg}
	return ls.node.submit(r, want, func(err error) {
		if err == nil && onSuccess != nil {
			onSuccess(r)
		}
	})
}

// Lockspace returns the lockspace of this name, false unless this Node has joined it.
func (n *Node) Lockspace(name string) (*Lockspace, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ls := n.spaces[name]
	return ls, ls != nil && ls.phase == spaceJoined
}

// Name returns the lockspace's name.
func (ls *Lockspace) Name() string { return ls.name }

// Node returns the node that joined.
func (ls *Lockspace) Node() *Node { return ls.node }

// Lock takes a lock on the resource of this name, 1 to 255 bytes, and waits as long as ctx allows.
func (ls *Lockspace) Lock(ctx context.Context, name string, mode Mode, options ...Option) (*Lock, error) {
	return ls.lockOrTake(ctx, name, mode, 0, options)
}

// TryLock is Lock without waiting for other holders: ErrTryFailed if the lock is not free.
func (ls *Lockspace) TryLock(ctx context.Context, name string, mode Mode, options ...Option) (*Lock, error) {
	return ls.lockOrTake(ctx, name, mode, noQueue, options)
}
