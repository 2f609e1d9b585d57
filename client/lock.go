package client

import (
	"cmp"
	"context"
	"errors"
	"unsafe"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/locks"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Lock is a lock on a resource.
type Lock struct{ use locks.Lock }

// lockOf returns the handle of a lock, nil for nil. The two are the same memory, since a second allocation or a pointer back would slow a
// cached lock by a tenth.
func lockOf(use *locks.Lock) *Lock {
	_ = Lock(struct{ use locks.Lock }{}) // does not compile if Lock gets another field
	return (*Lock)(unsafe.Pointer(use))
}

// Lock takes a lock on the resource of this name, 1 to 255 bytes, and waits as long as ctx allows.
// Several locks on one name conflict with each other like those of different nodes, so that goroutines can
// exclude each other. One that requests a lock which it holds itself waits until ctx ends, unless
// WithOwner names it: then it gets ErrDeadlock at once. Lock does not return a lock while the node's locks
// are lost.
//
// Errors: ErrInvalid; ErrLimit; ErrDeadlock; ErrTimedOut; ErrNoLockspace if the lockspace was
// left; what ended the session; ctx's. If ctx ends first, Lock returns at once and the request is
// withdrawn in the background; a lock that is granted before that is unlocked.
func (ls *Lockspace) Lock(ctx context.Context, name string, mode Mode, options ...Option) (*Lock, error) {
	return ls.lockOrTake(ctx, name, mode, 0, options)
}

// TryLock is Lock without waiting for other holders: ErrTryFailed if the lock is not free. It
// still waits for the servers' answer.
func (ls *Lockspace) TryLock(ctx context.Context, name string, mode Mode, options ...Option) (*Lock, error) {
	return ls.lockOrTake(ctx, name, mode, locks.NoQueue, options)
}

// lockOrTake takes a lock that the node has kept, or a new one.
func (ls *Lockspace) lockOrTake(ctx context.Context, name string, mode Mode, flags locks.Flag, options []Option) (*Lock, error) {
	var ask locks.Terms
	if len(options) > 0 { // a copy of empty terms would add a tenth to the time for a kept lock
		ask = gather(options)
	}
	if ls.locks.MayCache(locks.Mode(mode), &ask) {
		// The servers measure a timeout, so such a request does not wait here.
		if l, err := ls.locks.TakeCached(ctx, name, locks.Mode(mode), flags&locks.NoQueue == 0 && !ask.HasTimeout); l != nil || err != nil {
			return lockOf(l), err
		}
		flags |= locks.Cached
	}
	return ls.lock(ctx, name, mode, ask.With(flags))
}

// lock takes a new lock.
func (ls *Lockspace) lock(ctx context.Context, name string, mode Mode, ask locks.Terms) (*Lock, error) {
	defer ls.node.beginTaking()()
	l, err := ls.locks.Lock(ctx, name, locks.Mode(mode), ask)
	if errors.Is(err, ErrLeaseExpired) { // the grant that has just been given up may have been all that was outdated
		l, err = ls.locks.Lock(ctx, name, locks.Mode(mode), ask)
	}
	if errors.Is(err, ErrLimit) && ls.node.makeRoom(ctx) {
		l, err = ls.locks.Lock(ctx, name, locks.Mode(mode), ask)
	}
	return lockOf(l), err
}

// Convert changes the mode of the lock, and waits as long as ctx allows. A conversion to a
// weaker mode never waits for other holders.
//
// Errors leave the lock held: ErrTryFailed; ErrDeadlock; ErrTimedOut; ErrBusy while another
// call converts it; ErrLimit if an upgrade adds Persistent; ErrInvalid; ctx's; ErrNotHeld if it was unlocked; what ended the session.
// With DemoteOnDeadlock an error may leave it in NL, and then also matches ErrDemoted.
//
// If ctx ends first, Convert returns at once and the conversion is withdrawn in the background.
// If it was granted before that, the lock keeps the new mode. Until the servers have answered,
// Mode returns what both modes cover, and the next Convert waits. If that is less than the old mode,
// the error also matches ErrDemoted; to avoid a false alarm, a queued conversion first waits up to
// 100 ms for the answer.
func (l *Lock) Convert(ctx context.Context, mode Mode, options ...Option) error {
	return l.convert(ctx, mode, gather(options))
}

// TryConvert is Convert without waiting for other holders: ErrTryFailed if the mode is not
// free.
func (l *Lock) TryConvert(ctx context.Context, mode Mode, options ...Option) error {
	return l.convert(ctx, mode, gather(options).With(locks.NoQueue))
}

func (l *Lock) convert(ctx context.Context, mode Mode, ask locks.Terms) error {
	if err := l.use.Request(ctx, gulmv1.Op_OP_CONVERT, locks.Mode(mode), ask); err != nil {
		return l.use.Wrap("convert", err)
	}
	return nil
}

// Unlock unlocks the lock. It does not wait for the servers; all later requests reach them
// after it, and so does Logout. A process that exits without Logout needs UnlockWait. A lock in PW or EX writes what SetValue was given; with
// SpoilValue it marks the value block as not valid instead. The flag Value changes nothing here, and other flags are ErrInvalid.
//
// Other errors: ErrNotHeld if it was unlocked before; ErrBusy while another call converts it, unless
// the context of that call has ended; ErrBusy if processes that Command has started under it do not exit within a second;
// ErrInvalid for a value that is too long; what ended the session. After ErrBusy and ErrInvalid the lock is still held, with one exception:
// a lock below PW that has a value of SetValue is unlocked, and ErrInvalid says that the value is not written.
func (l *Lock) Unlock(flags ...Flag) error {
	if err := l.unlock(union(flags), false, nil); err != nil {
		return l.use.Wrap("unlock", err)
	}
	return nil
}

// UnlockWait is Unlock, but returns when the servers have unlocked the lock. If ctx ends first
// it returns ctx's error, and the request goes on.
func (l *Lock) UnlockWait(ctx context.Context, flags ...Flag) error {
	answered := make(chan error, 1)
	err := l.unlock(union(flags), true, func(reply *gulmv1.Reply, err error) {
		answered <- core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_UNLOCKED)
	})
	if err == nil {
		select {
		case err = <-answered:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	if err != nil {
		return l.use.Wrap("unlock", err)
	}
	return nil
}

// unlock is locks.Lock.Unlock, unless processes of a job still run under the lock.
func (l *Lock) unlock(flags locks.Flag, awaited bool, done func(*gulmv1.Reply, error)) error {
	n := l.Lockspace().node
	if err := n.jobs.CheckUnlock(jobLock{l}); err != nil {
		return cmp.Or(n.Err(), err)
	}
	return l.use.Unlock(flags, awaited, done)
}

// Name returns the resource's name.
func (l *Lock) Name() string { return l.use.Name() }

// Lockspace returns the lockspace of the resource.
func (l *Lock) Lockspace() *Lockspace { return lockspaceOf(l.use.Lockspace()) }

// Mode returns the mode that the holder can rely on: during a conversion what both modes cover,
// NL after Unlock and after the end of the session. It does not check the time; see Valid.
func (l *Lock) Mode() Mode { return Mode(l.use.Mode()) }

// Token returns the number of the newest grant. Every grant in the cluster has a greater one
// than all before it. So storage can refuse a writer whose token is smaller than one that it has
// seen for the resource.
func (l *Lock) Token() uint64 { return l.use.Token() }

// Valid returns nil if the lock is held at this moment, ErrLost if that is lost, ErrNotHeld
// after Unlock, ErrDemoted after a failed conversion that has cost it its mode, ErrLeaseExpired after a
// silence that has outlasted its lease, or what ended the session.
//
// It sends nothing: call it right before every write to what the lock protects. While a
// conversion is in progress, only Mode says what the lock allows.
func (l *Lock) Valid() error { return l.use.Valid() }

// Context returns a context that ends when the node's locks are lost (cause ErrLost), when
// the lock is unlocked (ErrUnlocked) or demoted (ErrDemoted), or when the session ends (its error).
// When Valid returns nil again, as after EventSafe, Context returns a new one. A demotion does not end it
// while the conversion still waits, or if that succeeds: see Mode and Status.
func (l *Lock) Context() context.Context { return l.use.Context() }

// Blocking returns a channel of blocking callbacks: each says that requests wait for the lock to
// give way to a mode. If several wait, there is one message with a mode that covers them all. A
// message may come late or twice, and also while the lock is lost: check Valid before a write.
//
// The channel is never closed; Context tells the end of the lock. The channel stays empty if the
// lockspace has an OnBlocking, or the lock has NoBlocking.
func (l *Lock) Blocking() <-chan Mode { return locks.Blocking[Mode](&l.use) }
