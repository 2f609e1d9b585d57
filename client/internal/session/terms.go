package session

import (
	"context"
	"errors"
	"math"
	"time"

	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Option modifies a request for a lock or a conversion: a Flag, WithOwner or WithTimeout.
type Option interface{ apply(*terms) }

// terms are the combined options of a request.
type terms struct {
	flags      Flag
	owner      uint64
	hasOwner   bool
	timeout    time.Duration
	hasTimeout bool
	number     uint64 // see WithNumber

	holder *gulmHolder // the holder for which a Gulm takes the lock
	set    bool        // the lock is one of a set
	// passesOn: JoinOptions.OnResult gets the result.
	passesOn  bool
	tellsWait bool // see TellWait
}

func (f Flag) apply(t *terms) { t.flags |= f }

type ownerOption uint64

func (o ownerOption) apply(t *terms) { t.owner, t.hasOwner = uint64(o), true }

// WithOwner names the owner of the lock within the process: a number of the caller's choice for a thread, task or transaction, not 0 (the
// DLM's xid).
func WithOwner(number uint64) Option { return ownerOption(number) }

type tellWait struct{}

func (tellWait) apply(t *terms) { t.tellsWait = true }

// TellWait, with StartLock and StartConvert, lets JoinOptions.OnResult know that a request waits: it gets ErrWaits first, and the result
// later.
func TellWait() Option { return tellWait{} }

type numberOption uint64

func (o numberOption) apply(t *terms) { t.number = uint64(o) }

// WithNumber, with StartLock, is for the node daemon: the next process that takes its session over can get the lock by its
// number, see Recall. The number is at least FirstOwnNumber, and belongs to no other lock of the session; it is free again when
// StartUnlock returns.
func WithNumber(number uint64) Option { return numberOption(number) }

// FirstOwnNumber is the least that WithNumber takes, 1 << 63.
const FirstOwnNumber = stream.FirstOwnNumber

type timeoutOption time.Duration

func (d timeoutOption) apply(t *terms) { t.timeout, t.hasTimeout = time.Duration(d), true }

// WithTimeout limits how long the request waits: after 1 ms to about 49 days it fails with ErrTimedOut, and a conversion leaves the lock
// as it was, but see ErrDemoted.
func WithTimeout(d time.Duration) Option { return timeoutOption(d) }

// timeoutMargin is how long the servers have to say themselves that a request has timed out: they
// also say what was in its way.
const timeoutMargin = time.Second

// limit returns a context that ends when the servers should have ended a request with a timeout.
func (t terms) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	if t.timeout < time.Millisecond { // there is none, or write refuses it
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, t.timeout+timeoutMargin, ErrTimedOut)
}

// timedOut is an error that also matches context.DeadlineExceeded, as the timeouts of package net do. The end of a
// context never matches ErrTimedOut: a caller that retries after ErrTimedOut would spin.
type timedOut struct{ error }

func (e timedOut) Unwrap() []error { return []error{e.error, context.DeadlineExceeded} }

// asDeadline lets ErrTimedOut match context.DeadlineExceeded.
func asDeadline(err error) error {
	if errors.Is(err, ErrTimedOut) {
		return timedOut{err}
	}
	return err
}

// gather combines options.
func gather(options []Option) terms {
	if len(options) == 0 {
		return terms{} // without an allocation
	}
	var t terms
	for _, o := range options {
		o.apply(&t)
	}
	return t
}

// union combines flags.
func union(flags []Flag) Flag {
	var all Flag
	for _, f := range flags {
		all |= f
	}
	return all
}

// with returns the terms with more flags.
func (t terms) with(flags Flag) terms {
	t.flags |= flags
	return t
}

// check rejects options that a request for a new lock or a conversion would ignore, or that the servers would reject without a remedy.
func (t terms) check(op gulmv1.Op, mode Mode) error {
	isLock, isTry, remedy := op == gulmv1.Op_OP_LOCK, t.flags&noQueue != 0, ""
	switch {
	case t.hasOwner && t.owner == 0:
		remedy = "owner 0 is no owner: give WithOwner another number"
	case t.tellsWait && !t.passesOn:
		remedy = "TellWait is for StartLock and StartConvert only"
	case isLock && t.flags&(SpoilValue|QueueBehind|DemoteOnDeadlock) != 0:
		remedy = "SpoilValue, QueueBehind and DemoteOnDeadlock are not for a new lock: give them to its conversion"
	case !isLock && t.flags&(NoBlocking|Expedite|AdoptOrphan) != 0:
		remedy = "NoBlocking, Expedite and AdoptOrphan are not for a conversion: give them to the request for the lock"
	case t.flags&Expedite != 0 && (isTry || mode != NL):
		remedy = "Expedite is for Lock and StartLock in NL only"
	case t.flags&DemoteOnDeadlock != 0 && isTry:
		remedy = "DemoteOnDeadlock is for a conversion that waits: use Convert"
	default:
		return nil
	}
	return gulmerr.New(ErrInvalid, "%s", remedy)
}

// write sets the fields of a request.
func (t terms) write(msg *gulmv1.Request) error {
	if t.flags&Flag(gulmv1.Flag_FLAG_TIMEOUT) != 0 {
		return gulmerr.New(ErrInvalid, "the flag TIMEOUT needs a time: use WithTimeout")
	}
	msg.Flags, msg.Owner = uint32(t.flags), t.owner
	if t.hasTimeout {
		ms := t.timeout.Milliseconds()
		if ms < 1 || ms > math.MaxUint32 {
			err := gulmerr.New(ErrInvalid, "timeout is %v, must be 1 ms to about 49 days", t.timeout)
			if ms < 1 {
				return timedOut{err}
			}
			return err
		}
		msg.Flags |= uint32(gulmv1.Flag_FLAG_TIMEOUT)
		msg.TimeoutMs = uint32(ms)
	}
	return nil
}

// writeRange adds the terms to a request for a byte range, which has its flags and its owner
// already.
func (t terms) writeRange(msg *gulmv1.Request) error {
	if t.flags&^NoVictim != 0 || t.hasOwner || t.tellsWait {
		return gulmerr.New(ErrInvalid, "byte ranges have the options WithTimeout and NoVictim only; set the owner in the range")
	}
	flags := msg.GetFlags()
	if err := t.write(msg); err != nil {
		return err
	}
	msg.Flags |= flags
	return nil
}
