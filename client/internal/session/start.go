package session

import (
	"context"

	"lock_gulmd/client/internal/locks"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// StartLock requests a lock and returns it at once.
func (ls *Lockspace) StartLock(ctx context.Context, name string, mode Mode, options ...Option) (*Lock, error) {
	l, err := ls.locks.StartLock(ctx, name, locks.Mode(mode), gather(options))
	return lockOf(l), err
}

// StartConvert requests another mode for the lock.
func (l *Lock) StartConvert(ctx context.Context, mode Mode, options ...Option) error {
	if err := l.use.Start(ctx, gulmv1.Op_OP_CONVERT, locks.Mode(mode), gather(options)); err != nil {
		return l.use.Wrap("convert", err)
	}
	return nil
}

// Weaken changes the lock to a mode that the present one covers.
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

// Cancel withdraws the request that StartLock or StartConvert has started.
func (l *Lock) Cancel() error { return l.use.Cancel() }
