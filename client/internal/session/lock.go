package session

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// standing is what Valid knows of a Lock without the node's lock.
type standing struct{ v atomic.Uint32 }

const (
	notHeld = iota
	heldAsGranted
	heldDemoted
)

// Load reports whether the lock is held, in whatever mode.
func (s *standing) Load() bool { return s.v.Load() != notHeld }

// Lock is a lock on a resource.
type Lock struct {
	*claim
	// lastToken is the token at Unlock, if the node has kept the lock.
	lastToken uint64
	// held is true from the grant until Unlock or the end of the session.
	held   standing
	reused bool // the node has held the lock since a caller unlocked it
}

// claim is what the node holds or requests on a resource. With a Cache it goes from one caller to the next. Each has a
// Lock of its own, which stays unlocked after Unlock.
type claim struct {
	space  *Lockspace
	name   string
	number uint64

	// The node's lock protects the rest.
	state lockstate.Lock
	call  *call // nil unless state.Calling
	*lockExtras
	*cachedLock

	// blockedMode is the mode that other requests wait for, if blocks is true, until the
	// holder learns of it.
	blockedMode Mode
	blocks      bool
	partial     bool   // other locks of its set are still missing
	inCallbacks uint32 // number of the call of OnBlocking in the node's callbackQueue, 0 for none

	// first is the Lock of the first caller.
	first Lock
}

// lockExtras is what few locks have. Change it after ownExtras only.
type lockExtras struct {
	holder   *gulmHolder // nil unless a Gulm keeps the lock
	hold     *claim      // with which the node held the value block at the holder's last request, nil for none
	file     *file       // whose delegation it is, nil for others
	inodes   *InodeTerms // nil unless it is a delegation of inodes
	blocking blockingChannel
	ctx      context.Context
	cancel   context.CancelCauseFunc
	// blank: the block that a holder read last was all zeros at the servers.
	blank bool
}

// noExtras are those of all locks that have none.
var noExtras lockExtras

// ownExtras returns the lock's extras for a change.
func (l *claim) ownExtras() *lockExtras {
	if l.lockExtras == &noExtras {
		l.lockExtras = &lockExtras{}
	}
	return l.lockExtras
}

// newClaim returns the Lock of the first caller of a new claim.
func (ls *Lockspace) newClaim(name string) *Lock {
	c := &claim{space: ls, name: name, lockExtras: &noExtras, cachedLock: &notCached}
	c.first.claim = c
	return &c.first
}

// user returns the Lock of the caller that has the claim, or had it last.
func (l *claim) user() *Lock {
	if l.later != nil {
		return l.later
	}
	return &l.first
}

// mode returns the mode in which the node has the lock.
func (l *claim) mode() Mode { return Mode(l.state.Mode()) }

// callerMode returns the mode in which a caller has the lock, NL if it is unused.
func (l *claim) callerMode() Mode { return Mode(l.state.Used()) }

// isHeld reports whether a caller holds the lock.
func (l *claim) isHeld() bool { return l.state.Phase() == lockstate.Held }

// isUnused reports whether the node holds the lock, and no caller; see Cache.
func (l *claim) isUnused() bool { return l.state.Phase() == lockstate.Unused }

// publish shows the lock's state to Valid and to the lock's context.
func (l *claim) publish() {
	switch held := &l.user().held.v; {
	case !l.isHeld():
		held.Store(notHeld)
	case l.state.Demoted():
		held.Store(heldDemoted)
		if l.cancel != nil {
			l.cancel(ErrDemoted)
			l.ctx, l.cancel = nil, nil
		}
	default:
		held.Store(heldAsGranted)
	}
}

// isKept reports whether the caller has unlocked the lock and the node has kept it: it may be another caller's by now.
func (l *Lock) isKept() bool { return l.isUnused() || l.user() != l }

// lockOrTake takes a lock that the node has kept, or a new one.
func (ls *Lockspace) lockOrTake(ctx context.Context, name string, mode Mode, flags Flag, options []Option) (*Lock, error) {
	ask := gather(options)
	if ls.cache != nil && mayCache(mode, ask) {
		// The servers measure a timeout, so such a request does not wait here.
		if l, err := ls.cache.take(ctx, name, mode, flags&noQueue == 0 && !ask.hasTimeout); l != nil || err != nil {
			return l, err
		}
		flags |= cached
	}
	return ls.lock(ctx, name, mode, ask.with(flags))
}

// lock takes a new lock.
func (ls *Lockspace) lock(ctx context.Context, name string, mode Mode, ask terms) (*Lock, error) {
	defer ls.node.beginTaking()()
	l, err := ls.lockOnce(ctx, name, mode, ask)
	if errors.Is(err, ErrLeaseExpired) { // the grant that has just been given up may have been all that was outdated
		l, err = ls.lockOnce(ctx, name, mode, ask)
	}
	if errors.Is(err, ErrLimit) && ls.node.makeRoom(ctx) {
		return ls.lockOnce(ctx, name, mode, ask)
	}
	return l, err
}

func (ls *Lockspace) lockOnce(ctx context.Context, name string, mode Mode, ask terms) (*Lock, error) {
	l, err := ls.newLock(name, ask)
	if err == nil {
		err = l.request(ctx, gulmv1.Op_OP_LOCK, mode, ask)
	}
	if err != nil {
		return nil, l.wrap("lock", err)
	}
	return l, nil
}

// newLock returns a lock that is not requested yet, and an error if its name is not valid.
func (ls *Lockspace) newLock(name string, ask terms) (*Lock, error) {
	l := ls.newClaim(name)
	l.number, l.partial = ask.number, ask.set
	if ask.holder != nil {
		l.ownExtras().holder = ask.holder
	}
	if len(name) < 1 || len(name) > core.MaxName {
		return l, gulmerr.New(ErrInvalid, "name has %d bytes, 1 to %d", len(name), core.MaxName)
	}
	return l, nil
}

// Convert changes the mode of the lock, and waits as long as ctx allows.
func (l *Lock) Convert(ctx context.Context, mode Mode, options ...Option) error {
	return l.convert(ctx, mode, gather(options))
}

// TryConvert is Convert without waiting for other holders: ErrTryFailed if the mode is not free.
func (l *Lock) TryConvert(ctx context.Context, mode Mode, options ...Option) error {
	return l.convert(ctx, mode, gather(options).with(noQueue))
}

func (l *Lock) convert(ctx context.Context, mode Mode, ask terms) error {
	if err := l.request(ctx, gulmv1.Op_OP_CONVERT, mode, ask); err != nil {
		return l.wrap("convert", err)
	}
	return nil
}

// wrap adds the operation and the lock to an error.
func (l *claim) wrap(operation string, err error) error {
	return fmt.Errorf("%s %s in lockspace %q: %w", operation, names.QuoteJob(l.name), l.space.name, asDeadline(err))
}

// remove takes the lock out of the tables of the node. It is not held any more.
func (l *claim) remove() {
	l.state.End()
	l.publish()
	delete(l.space.node.locks, l.number)
	l.dropHolder()
	if l.in != nil {
		l.space.cache.drop(l)
	}
}

// discard is remove for a lock that no Unlock follows, and which would keep its context.
func (l *claim) discard() {
	l.remove()
	if l.cancel != nil {
		l.cancel(ErrUnlocked)
	}
}

// endWithSession ends the lock and the call that waits for it.
func (l *claim) endWithSession(err error) {
	if l.call != nil {
		l.endCall(l.call, err)
	}
	l.state.End()
	l.publish()
}

// Name returns the resource's name.
func (l *Lock) Name() string { return l.name }

// Lockspace returns the lockspace of the resource.
func (l *Lock) Lockspace() *Lockspace { return l.space }

// Mode returns the mode that the holder can rely on: during a conversion what both modes cover, NL after Unlock and after the end of the
// session.
func (l *Lock) Mode() Mode {
	n := l.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if l.isKept() {
		return NL
	}
	return Mode(l.state.Relied())
}

// Token returns the number of the newest grant.
func (l *Lock) Token() uint64 {
	n := l.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if l.isKept() {
		return l.lastToken
	}
	return l.state.Token()
}

// Valid returns nil if the lock is held at this moment, ErrLost if that is in doubt, ErrNotHeld after Unlock, ErrDemoted after a failed
// conversion that has cost it its mode, ErrLeaseExpired after a doubt that has outlasted its lease, or what ended the session.
func (l *Lock) Valid() error {
	if err := l.space.node.core.Live.Check(); err != nil {
		return err
	}
	expired := l.space.core.CheckLease() // first, since a concurrent Unlock can end that state
	switch held := l.held.v.Load(); {
	case held == notHeld:
		return ErrNotHeld
	case expired == nil && held == heldDemoted:
		return ErrDemoted
	}
	return expired
}

// Context returns a context that ends when the node's locks are in doubt (cause ErrLost), when the lock is unlocked (ErrUnlocked) or
// demoted (ErrDemoted), or when the session ends (its error).
func (l *Lock) Context() context.Context {
	n := l.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	_, alive := n.core.Live.Current()
	switch {
	case l.isKept():
		return endedContext(alive, ErrUnlocked)
	case l.isHeld() && l.space.core.LeaseError() != nil:
		return endedContext(alive, ErrLeaseExpired)
	case l.state.Demoted():
		return endedContext(alive, ErrDemoted)
	}
	if l.ctx == nil || l.isHeld() && l.ctx.Err() != nil {
		x := l.ownExtras()
		x.ctx, x.cancel = context.WithCancelCause(alive)
		if l.state.Phase() == lockstate.Gone {
			l.cancel(ErrUnlocked)
		}
	}
	return l.ctx
}

func endedContext(parent context.Context, cause error) context.Context {
	ended, cancel := context.WithCancelCause(parent)
	cancel(cause)
	return ended
}
