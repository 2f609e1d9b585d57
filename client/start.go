package client

import (
	"context"

	"lock_gulmd/client/internal/session"
)

// StartLock requests a lock and returns it at once. JoinOptions.OnResult learns when it is granted or refused;
// until then the lock is not held. Requests reach the servers in the order in which the calls that start them
// return. ctx bounds only the time until the request is queued, which is long only if
// Config.MaxInFlight requests are without an answer.
//
// Errors, after which there is no result: ErrInvalid, also without an OnResult; ErrNoLockspace; ctx's; what
// ended the session.
func (ls *Lockspace) StartLock(ctx context.Context, name string, mode Mode, options ...Option) (*Lock, error) {
	l, err := ls.engine().StartLock(ctx, name, session.Mode(mode), each(options, Option.engine)...)
	return (*Lock)(l), err
}

// StartConvert requests another mode for the lock. OnResult gets the result, see StartLock. Errors also:
// ErrNotHeld; ErrBusy before the result of an earlier request.
func (l *Lock) StartConvert(ctx context.Context, mode Mode, options ...Option) error {
	return l.engine().StartConvert(ctx, session.Mode(mode), each(options, Option.engine)...)
}

// Weaken changes the lock to a mode that the present one covers. As Unlock it does not wait for the servers; all later
// requests reach them after it. flags may be Value and SpoilValue, which mean the same as for Unlock. The goroutine of
// OnResult calls done, unless it is nil, when the servers have the new mode. With a Cache they may keep the old one until OnGiveBack.
// That call is delayed while the node's locks are in doubt, and dropped when the servers end the session. After Logout, Close, LeaveForce
// or Withdraw it may still come, so done checks Valid before it uses the lock.
//
// If the servers reject a value as too long (see SetValue) and the new mode is below PW, the block is marked as not valid.
//
// Errors, which leave the lock as it was: ErrInvalid; ErrNotHeld; ErrBusy while another call converts it; what ended the session.
func (l *Lock) Weaken(mode Mode, done func(), flags ...Flag) error {
	return l.engine().Weaken(session.Mode(mode), done, session.Flag(union(flags)))
}

// StartUnlock unlocks the lock as Unlock does, and OnResult learns when the servers have done so.
func (l *Lock) StartUnlock(flags ...Flag) error {
	return l.engine().StartUnlock(session.Flag(union(flags)))
}

// Cancel withdraws the request that StartLock or StartConvert has started. Its result is
// ErrCanceled, unless it was granted or refused before. ErrNotHeld if no such request waits.
func (l *Lock) Cancel() error { return l.engine().Cancel() }
