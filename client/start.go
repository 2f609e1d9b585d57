package client

import (
	"context"

	"lock_gulmd/client/internal/locks"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// StartLock requests a lock and returns it at once. JoinOptions.OnResult learns when it is granted or refused;
// until then the lock is not held. Requests reach the servers in the order in which the calls that start them
// return. ctx bounds only the time until the request is queued, which is long only if
// Config.MaxInFlight requests are without an answer.
//
// Errors, after which there is no result: ErrInvalid, also without an OnResult; ErrNoLockspace; ctx's; what
// ended the session.
func (ls *Lockspace) StartLock(ctx context.Context, name string, mode Mode, options ...Option) (*Lock, error) {
	l, err := ls.locks.StartLock(ctx, name, locks.Mode(mode), gather(options))
	return lockOf(l), err
}

// StartConvert requests another mode for the lock. OnResult gets the result, see StartLock. Errors also:
// ErrNotHeld; ErrBusy before the result of an earlier request.
func (l *Lock) StartConvert(ctx context.Context, mode Mode, options ...Option) error {
	if err := l.use.Start(ctx, gulmv1.Op_OP_CONVERT, locks.Mode(mode), gather(options)); err != nil {
		return l.use.Wrap("convert", err)
	}
	return nil
}

// Weaken changes the lock to a mode that the present one covers. As Unlock it does not wait for the servers; all later
// requests reach them after it. flags may be Value and SpoilValue, which mean the same as for Unlock. The goroutine of
// OnResult calls done, unless it is nil, when the servers have the new mode. With a Cache they may keep the old one until OnGiveBack.
// That call is delayed while the node's locks are lost, and dropped when the servers end the session. After Logout, Close, LeaveForce
// or Withdraw it may still come, so done checks Valid before it uses the lock.
//
// If the servers reject a value as too long (see SetValue) and the new mode is below PW, the block is marked as not valid.
//
// Errors, which leave the lock as it was: ErrInvalid; ErrNotHeld; ErrBusy while another call converts it; what ended the session.
func (l *Lock) Weaken(mode Mode, done func(), flags ...Flag) error {
	if err := l.use.Weaken(locks.Mode(mode), union(flags), done); err != nil {
		return l.use.Wrap("weaken", err)
	}
	return nil
}

// StartUnlock unlocks the lock as Unlock does, and OnResult learns when the servers have done so.
func (l *Lock) StartUnlock(flags ...Flag) error {
	err := l.use.CheckResults()
	if err == nil {
		err = l.unlock(union(flags), false, l.use.ReportUnlock)
	}
	if err != nil {
		return l.use.Wrap("unlock", err)
	}
	return nil
}

// Cancel withdraws the request that StartLock or StartConvert has started. Its result is
// ErrCanceled, unless it was granted or refused before. ErrNotHeld if no such request waits.
func (l *Lock) Cancel() error { return l.use.Cancel() }
