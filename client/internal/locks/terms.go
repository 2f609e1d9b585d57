package locks

import (
	"context"
	"errors"
	"math"
	"time"

	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Mode is the mode of a lock.
type Mode = lockstate.Mode

// The modes that have rules of their own here.
const (
	NL = lockstate.NL
	PW = lockstate.PW
)

// Flag modifies a request.
type Flag uint32

// The flags of client.Flag that have rules here.
const (
	NoBlocking       = Flag(gulmv1.Flag_FLAG_NOCALLBACKS)
	Value            = Flag(gulmv1.Flag_FLAG_VALBLK)
	SpoilValue       = Flag(gulmv1.Flag_FLAG_IVVALBLK)
	QueueBehind      = Flag(gulmv1.Flag_FLAG_QUECVT)
	DemoteOnDeadlock = Flag(gulmv1.Flag_FLAG_CONVDEADLK)
	Persistent       = Flag(gulmv1.Flag_FLAG_PERSISTENT)
	NoVictim         = Flag(gulmv1.Flag_FLAG_NODLCKWT)
	Expedite         = Flag(gulmv1.Flag_FLAG_EXPEDITE)
	AdoptOrphan      = Flag(gulmv1.Flag_FLAG_ORPHAN)
	OrShared         = Flag(gulmv1.Flag_FLAG_ALTPR)
	OrDeferred       = Flag(gulmv1.Flag_FLAG_ALTCW)
)

// Flags that applications do not set.
const (
	// NoQueue: the request fails instead of waiting.
	NoQueue = Flag(gulmv1.Flag_FLAG_NOQUEUE)
	// Cached is for a lock that its holder may not need. A try of another node does not fail because of it, but waits for the answer to
	// the blocking callback: an unlock, or InUse.
	Cached = Flag(gulmv1.Flag_FLAG_CACHED)
)

// Errors of locks; see package client.
var (
	ErrUnlocked = errors.New("lock was unlocked")
	ErrDemoted  = errors.New("lock was demoted by a failed conversion")
	ErrWaits    = errors.New("request waits for other holders")
)

// Terms are the combined options of a request.
type Terms struct {
	Flags      Flag
	Owner      uint64
	HasOwner   bool
	Timeout    time.Duration
	HasTimeout bool
	// Number, unless 0, is that of the lock, by which the next process that takes the session over can get it; see Recall. It is at least
	// stream.FirstOwnNumber, and belongs to no other lock of the session. It is free again when StartUnlock returns.
	Number uint64

	Rules Rules // nil for the usual ones
	InSet bool  // the lock is one of a set
	// PassesOn: OnResult gets the result, and with TellsWait also ErrWaits.
	PassesOn, TellsWait bool
}

// timeoutMargin is how long the servers have to say themselves that a request has timed out: they
// also say what was in its way.
const timeoutMargin = time.Second

// Limit returns a context that ends when the servers should have ended a request with a timeout.
func (t Terms) Limit(ctx context.Context) (context.Context, context.CancelFunc) {
	if t.Timeout < time.Millisecond { // there is none, or write refuses it
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, t.Timeout+timeoutMargin, gulmerr.ErrTimedOut)
}

// timedOut is an error that also matches context.DeadlineExceeded, as the timeouts of package net do. The end of a
// context never matches ErrTimedOut: a caller that retries after ErrTimedOut would spin.
type timedOut struct{ error }

func (e timedOut) Unwrap() []error { return []error{e.error, context.DeadlineExceeded} }

// AsDeadline lets ErrTimedOut match context.DeadlineExceeded.
func AsDeadline(err error) error {
	if errors.Is(err, gulmerr.ErrTimedOut) {
		return timedOut{err}
	}
	return err
}

// With returns the terms with more flags.
func (t Terms) With(flags Flag) Terms {
	t.Flags |= flags
	return t
}

// check rejects options that a request for a new lock or a conversion would ignore, or that the servers would reject without a remedy.
func (t Terms) check(op gulmv1.Op, mode Mode) error {
	isLock, isTry := op == gulmv1.Op_OP_LOCK, t.Flags&NoQueue != 0
	var remedy string
	switch {
	case t.HasOwner && t.Owner == 0:
		remedy = "owner 0 is no owner: give WithOwner another number"
	case t.TellsWait && !t.PassesOn:
		remedy = "TellWait is for StartLock and StartConvert only"
	case isLock && t.Flags&(SpoilValue|QueueBehind|DemoteOnDeadlock) != 0:
		remedy = "SpoilValue, QueueBehind and DemoteOnDeadlock are not for a new lock: give them to its conversion"
	case !isLock && t.Flags&(NoBlocking|Expedite|AdoptOrphan) != 0:
		remedy = "NoBlocking, Expedite and AdoptOrphan are not for a conversion: give them to the request for the lock"
	case t.Flags&Expedite != 0 && (isTry || mode != NL):
		remedy = "Expedite is for Lock and StartLock in NL only"
	case t.Flags&DemoteOnDeadlock != 0 && isTry:
		remedy = "DemoteOnDeadlock is for a conversion that waits: use Convert"
	default:
		return nil
	}
	return gulmerr.New(gulmerr.ErrInvalid, "%s", remedy)
}

// Write sets the fields of a request.
func (t Terms) Write(msg *gulmv1.Request) error {
	if t.Flags&Flag(gulmv1.Flag_FLAG_TIMEOUT) != 0 {
		return gulmerr.New(gulmerr.ErrInvalid, "the flag TIMEOUT needs a time: use WithTimeout")
	}
	msg.Flags, msg.Owner = uint32(t.Flags), t.Owner
	if t.HasTimeout {
		ms := t.Timeout.Milliseconds()
		if ms < 1 || ms > math.MaxUint32 {
			err := gulmerr.New(gulmerr.ErrInvalid, "timeout is %v, must be 1 ms to about 49 days", t.Timeout)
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
