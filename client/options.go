package client

import (
	"time"

	"lock_gulmd/client/internal/locks"
)

// Option modifies a request for a lock or a conversion: a Flag, WithOwner or WithTimeout.
type Option interface{ apply(*locks.Terms) }

func (f Flag) apply(t *locks.Terms) { t.Flags |= locks.Flag(f) }

// option is an Option other than a Flag.
type option func(*locks.Terms)

func (o option) apply(t *locks.Terms) { o(t) }

// WithOwner names the owner of the lock within the process: a number of the caller's choice for a
// thread, task or transaction, not 0 (the DLM's xid). An owner must not unlock what it holds
// before all its requests that wait have ended. So owners that wait for each other in a cycle
// are deadlocked: the youngest request of the cycle without NoVictim fails with ErrDeadlock, and
// the error describes the cycle, except after a reconnection. Such deadlocks are not detected
// between locks without owners. A conversion without this option does not change the lock's owner.
func WithOwner(number uint64) Option {
	return option(func(t *locks.Terms) { t.Owner, t.HasOwner = number, true })
}

// TellWait, with StartLock and StartConvert, lets JoinOptions.OnResult know that a request waits: it gets ErrWaits first, and
// the result later. Other calls return ErrInvalid for it.
func TellWait() Option { return option(func(t *locks.Terms) { t.TellsWait = true }) }

// WithTimeout limits how long the request waits: after 1 ms to about 49 days it fails with
// ErrTimedOut, and a conversion leaves the lock as it was, but see ErrDemoted. The servers measure the time from when
// the request is queued, and a new master starts again from 0. So this process measures it as well,
// and gives up a second later, except for StartLock and StartConvert.
//
// The error also matches context.DeadlineExceeded. With less than 1 ms, such as the time until a deadline
// that has passed, no request is made and the error matches that and ErrInvalid, but not ErrTimedOut.
func WithTimeout(d time.Duration) Option {
	return option(func(t *locks.Terms) { t.Timeout, t.HasTimeout = d, true })
}

// gather combines options.
func gather(options []Option) locks.Terms {
	if len(options) == 0 {
		return locks.Terms{} // without an allocation
	}
	var t locks.Terms
	for _, o := range options {
		o.apply(&t)
	}
	return t
}

// union combines flags.
func union(flags []Flag) locks.Flag {
	var all Flag
	for _, f := range flags {
		all |= f
	}
	return locks.Flag(all)
}
