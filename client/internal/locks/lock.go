package locks

import (
	"context"
	"fmt"
	"sync/atomic"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// standing is what Valid knows of a Lock without the mutex.
type standing struct{ v atomic.Uint32 }

const (
	notHeld = iota
	heldAsGranted
	heldDemoted
)

// Lock is what one caller has of a claim.
type Lock struct {
	*Claim
	// lastToken is the token at Unlock, if the node has kept the lock.
	lastToken uint64
	// held is true from the grant until Unlock or the end of the session.
	held   standing
	reused bool // the node has held the lock since a caller unlocked it
}

// Claim is what the node holds or requests on a resource. With a Cache it goes from one caller to the next. Each has a
// Lock of its own, which stays unlocked after Unlock.
type Claim struct {
	space  *Space
	name   string
	number uint64

	// The session's mutex protects the rest.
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
	first *Lock
}

// lockExtras is what few locks have. Change it after ownExtras only.
type lockExtras struct {
	rules    Rules       // nil for the usual ones
	onWanted func()      // nil unless it is a delegation; see NewDelegation
	inodes   *InodeTerms // nil unless it is a delegation of inodes
	blocking blockingChannel
	ctx      context.Context
	cancel   context.CancelCauseFunc
}

// noExtras are those of all locks that have none.
var noExtras lockExtras

// ownExtras returns the lock's extras for a change.
func (l *Claim) ownExtras() *lockExtras {
	if l.lockExtras == &noExtras {
		l.lockExtras = &lockExtras{}
	}
	return l.lockExtras
}

// newClaim returns the Lock of the first caller of a new claim.
func (sp *Space) newClaim(name string) *Lock {
	both := new(struct { // one allocation
		claim Claim
		lock  Lock
	})
	c, l := &both.claim, &both.lock
	c.space, c.name, c.first, c.lockExtras, c.cachedLock = sp, name, l, &noExtras, &notCached
	l.Claim = c
	return l
}

// user returns the Lock of the caller that has the claim, or had it last.
func (l *Claim) user() *Lock {
	if l.later != nil {
		return l.later
	}
	return l.first
}

// mode returns the mode in which the node has the lock.
func (l *Claim) mode() Mode { return l.state.Mode() }

// CallerMode returns the mode in which a caller has the lock, NL if it is unused. The mutex is held.
func (l *Claim) CallerMode() Mode { return l.state.Used() }

// IsHeld reports whether a caller holds the lock. The mutex is held.
func (l *Claim) IsHeld() bool { return l.state.Phase() == lockstate.Held }

// isUnused reports whether the node holds the lock, and no caller; see Cache.
func (l *Claim) isUnused() bool { return l.state.Phase() == lockstate.Unused }

// publish shows the lock's state to Valid and to the lock's context.
func (l *Claim) publish() {
	switch held := &l.user().held.v; {
	case !l.IsHeld():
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

// Lock requests a new lock, and waits for it as long as ctx allows.
func (sp *Space) Lock(ctx context.Context, name string, mode Mode, ask Terms) (*Lock, error) {
	l, err := sp.newLock(name, ask)
	if err == nil {
		err = l.Request(ctx, gulmv1.Op_OP_LOCK, mode, ask)
	}
	if err != nil {
		return nil, l.Wrap("lock", err)
	}
	return l, nil
}

// newLock returns a lock that is not requested yet, and an error if its name is not valid.
func (sp *Space) newLock(name string, ask Terms) (*Lock, error) {
	l := sp.newClaim(name)
	l.number, l.partial = ask.Number, ask.InSet
	if ask.Rules != nil {
		l.ownExtras().rules = ask.Rules
	}
	if len(name) < 1 || len(name) > core.MaxName {
		return l, gulmerr.New(gulmerr.ErrInvalid, "name has %d bytes, 1 to %d", len(name), core.MaxName)
	}
	return l, nil
}

// Wrap adds the operation and the lock to an error.
func (l *Claim) Wrap(operation string, err error) error {
	return fmt.Errorf("%s %s in lockspace %q: %w", operation, names.QuoteJob(l.name), l.space.name, AsDeadline(err))
}

// remove takes the lock out of the tables of the node. It is not held any more.
func (l *Claim) remove() {
	l.state.End()
	l.publish()
	delete(l.space.table.claims, l.number)
	l.dropHolder()
	if l.in != nil {
		l.space.cache.drop(l)
	}
}

// discard is remove for a lock that no Unlock follows, and which would keep its context.
func (l *Claim) discard() {
	l.remove()
	if l.cancel != nil {
		l.cancel(ErrUnlocked)
	}
}

// endWithSession ends the lock and the call that waits for it.
func (l *Claim) endWithSession(err error) {
	if l.call != nil {
		l.endCall(l.call, err)
	}
	l.state.End()
	l.publish()
}

// Name returns the resource's name.
func (l *Lock) Name() string { return l.name }

// Lockspace returns the lockspace of the resource.
func (l *Lock) Lockspace() *core.Space { return l.space.core }

// Number returns the number of the lock in requests. The mutex is held.
func (l *Claim) Number() uint64 { return l.number }

// Held reports, without the mutex, whether its caller has the lock, in whatever mode.
func (l *Lock) Held() bool { return l.held.v.Load() != notHeld }

// Mode returns the mode that the holder can rely on: during a conversion what both modes cover, NL after Unlock and after the end of the
// session.
func (l *Lock) Mode() Mode {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if l.isKept() {
		return NL
	}
	return l.state.Relied()
}

// Token returns the number of the newest grant.
func (l *Lock) Token() uint64 {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if l.isKept() {
		return l.lastToken
	}
	return l.state.Token()
}

// Valid returns nil if the lock is held at this moment, ErrLost if that is lost, ErrNotHeld after Unlock, ErrDemoted after a failed
// conversion that has cost it its mode, ErrLeaseExpired after a silence that has outlasted its lease, or what ended the session.
func (l *Lock) Valid() error {
	if err := l.space.table.core.Live.Check(); err != nil {
		return err
	}
	expired := l.space.core.CheckLease() // first, since a concurrent Unlock can end that state
	switch held := l.held.v.Load(); {
	case held == notHeld:
		return gulmerr.ErrNotHeld
	case expired == nil && held == heldDemoted:
		return ErrDemoted
	}
	return expired
}

// Context returns a context that ends when the node's locks are lost (cause ErrLost), when the lock is unlocked (ErrUnlocked) or
// demoted (ErrDemoted), or when the session ends (its error).
func (l *Lock) Context() context.Context {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	_, alive := t.core.Live.Current()
	switch {
	case l.isKept():
		return EndedContext(alive, ErrUnlocked)
	case l.IsHeld() && l.space.core.LeaseError() != nil:
		return EndedContext(alive, core.ErrLeaseExpired)
	case l.state.Demoted():
		return EndedContext(alive, ErrDemoted)
	}
	if l.ctx == nil || l.IsHeld() && l.ctx.Err() != nil {
		x := l.ownExtras()
		x.ctx, x.cancel = context.WithCancelCause(alive)
		if l.state.Phase() == lockstate.Gone {
			l.cancel(ErrUnlocked)
		}
	}
	return l.ctx
}

// EndedContext returns a context that has ended with cause, unless its parent has before.
func EndedContext(parent context.Context, cause error) context.Context {
	ended, cancel := context.WithCancelCause(parent)
	cancel(cause)
	return ended
}
