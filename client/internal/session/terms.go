package session

import (
	"time"

	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/stream"
)

// Option modifies a request for a lock or a conversion: a Flag, WithOwner or WithTimeout.
type Option interface{ apply(*locks.Terms) }

func (f Flag) apply(t *locks.Terms) { t.Flags |= locks.Flag(f) }

type ownerOption uint64

func (o ownerOption) apply(t *locks.Terms) { t.Owner, t.HasOwner = uint64(o), true }

// WithOwner names the owner of the lock within the process: a number of the caller's choice for a thread, task or transaction, not 0 (the
// DLM's xid).
func WithOwner(number uint64) Option { return ownerOption(number) }

type tellWait struct{}

func (tellWait) apply(t *locks.Terms) { t.TellsWait = true }

// TellWait, with StartLock and StartConvert, lets JoinOptions.OnResult know that a request waits: it gets ErrWaits first, and the result
// later.
func TellWait() Option { return tellWait{} }

type numberOption uint64

func (o numberOption) apply(t *locks.Terms) { t.Number = uint64(o) }

// WithNumber, with StartLock, is for the node daemon: the next process that takes its session over can get the lock by its
// number, see Recall. The number is at least FirstOwnNumber, and belongs to no other lock of the session; it is free again when
// StartUnlock returns.
func WithNumber(number uint64) Option { return numberOption(number) }

// FirstOwnNumber is the least that WithNumber takes, 1 << 63.
const FirstOwnNumber = stream.FirstOwnNumber

type timeoutOption time.Duration

func (d timeoutOption) apply(t *locks.Terms) { t.Timeout, t.HasTimeout = time.Duration(d), true }

// WithTimeout limits how long the request waits: after 1 ms to about 49 days it fails with ErrTimedOut, and a conversion leaves the lock
// as it was, but see ErrDemoted.
func WithTimeout(d time.Duration) Option { return timeoutOption(d) }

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
