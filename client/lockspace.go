package client

import (
	"context"
	"fmt"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/rangelock"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Lockspace is a set of resources that the node has joined.
type Lockspace struct {
	node   *Node
	name   string
	core   *core.Space
	locks  *locks.Space
	ranges *rangelock.Space
	views  *machine.Views

	// The session's mutex protects the rest.
	mount *Mount // nil if the lockspace is not mounted
	gulm  *Gulm  // nil until it is used
}

// maxSpaceName is the greatest length of the name of a lockspace, bytes.
const maxSpaceName = 64

// Join joins the lockspace of this name, 1 to 64 bytes, and creates it if it does not exist.
//
// Errors: ErrInvalid; ErrInUse if this Node has joined it already: parts of a program that know nothing of
// each other have a Node each; gulmerr.ErrPolicy if it exists
// with another Policy, Lease or ValueLen; gulmerr.ErrLease if Lease does not match the policy or
// is too short; ErrExists and ErrNoLockspace as the options say; ErrLimit; ctx's; what ended the
// session. If ctx ends first, and joining succeeds after that, the lockspace is left again.
func (n *Node) Join(ctx context.Context, name string, opts JoinOptions) (*Lockspace, error) {
	if err := opts.check(name); err != nil {
		return nil, err
	}
	if opts.Cache != nil && n.cfg.OnEnd == KeepLocks {
		return nil, fmt.Errorf("join lockspace %q: %w", name, errCacheKeeps)
	}
	sp, err := n.core.Join(ctx, opts.request(name), opts.Lease, func(sp *core.Space) core.SpaceOwner { return spaceOwner{n.newLockspace(sp, opts)} })
	if err != nil {
		return nil, fmt.Errorf("join lockspace %q: %w", name, err)
	}
	ls := lockspaceOf(sp)
	if opts.Policy == PolicyLease && opts.Lease == 0 {
		ls.learnLease(ctx)
	}
	return ls, nil
}

var errCacheKeeps = gulmerr.New(ErrInvalid, "an application with KeepLocks cannot have a Cache: locks that nothing uses would stay with the node after its end")

// newLockspace makes the parts of a lockspace that is being joined. The mutex is held.
func (n *Node) newLockspace(sp *core.Space, opts JoinOptions) *Lockspace {
	ls := &Lockspace{node: n, name: sp.Name(), core: sp, views: machine.NewViews(sp)}
	o, maxFiles := locks.Options{ValueLen: opts.ValueLen}, 0
	if opts.Cache != nil {
		o.Cache = opts.Cache.settings()
		o.Cache.OnRound = func(round uint32) { ls.ranges.Settle(round) }
		maxFiles = o.Cache.Size
	}
	if opts.OnBlocking != nil {
		o.OnBlocking = func(l *locks.Lock, wanted locks.Mode) { opts.OnBlocking(lockOf(l), Mode(wanted)) }
	}
	if opts.OnResult != nil {
		o.OnResult = func(l *locks.Lock, err error) { opts.OnResult(lockOf(l), err) }
	}
	ls.locks = n.locks.NewSpace(sp, o)
	ls.ranges = n.ranges.NewSpace(sp, ls.locks, maxFiles, opts.FairRanges)
	return ls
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
	case o.ValueLen < 0 || o.ValueLen > locks.MaxValueLen:
		return gulmerr.New(ErrInvalid, "value blocks of lockspace %q have %d bytes, must be 1 to %d, or 0 for the default",
			name, o.ValueLen, locks.MaxValueLen)
	case o.Lease < 0 || o.Lease > maxLease || o.Lease > 0 && o.Policy != PolicyLease:
		return gulmerr.New(gulmerr.ErrLease, "a lease of %v for lockspace %q: only PolicyLease has one, of at most %v",
			o.Lease, name, maxLease)
	}
	return nil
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

// Lockspace returns the lockspace of this name, false unless this Node has joined it.
func (n *Node) Lockspace(name string) (*Lockspace, bool) {
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	sp := n.core.Spaces()[name]
	if sp == nil {
		return nil, false
	}
	return lockspaceOf(sp), sp.IsJoined()
}

// Name returns the lockspace's name.
func (ls *Lockspace) Name() string { return ls.name }

// Node returns the node that joined.
func (ls *Lockspace) Node() *Node { return ls.node }

// learnLease asks for the lease of a lockspace that was joined without naming it.
func (ls *Lockspace) learnLease(ctx context.Context) {
	n := ls.node
	ctx, cancel := context.WithTimeout(ctx, n.core.Servers.Allow(core.LogoutMinimum, 1))
	defer cancel()
	length := job.Lease(ls.core.AskMembers(ctx, "ask for the lease", n.Session()), ls.name, n.Expiry())
	ls.core.SetLease(length)
}
