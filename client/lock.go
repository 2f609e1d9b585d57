package client

import (
	"context"

	"lock_gulmd/client/internal/session"
)

// Blocking returns a channel of blocking callbacks: each says that requests wait for the lock to
// give way to a mode. If several wait, there is one message with a mode that covers them all. A
// message may come late or twice, and also while the lock is in doubt: check Valid before a write.
//
// The channel is never closed; Context tells the end of the lock. The channel stays empty if the
// lockspace has an OnBlocking, or the lock has NoBlocking.
func (l *Lock) Blocking() <-chan Mode { return session.BlockingAs[Mode](l.engine()) }

// Reused reports whether the node has held the lock since a caller unlocked it (JoinOptions.Cache): what was read
// under it then is still as it was.
func (l *Lock) Reused() bool { return l.engine().Reused() }

// Sub returns the sub-id of a lock that Gulm.State returned, 0 for other locks.
func (l *Lock) Sub() uint64 { return l.engine().Sub() }

// Lock is a lock on a resource.
type Lock session.Lock

func (l *Lock) engine() *session.Lock { return (*session.Lock)(l) }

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
	return l.engine().Convert(ctx, session.Mode(mode), each(options, Option.engine)...)
}

// TryConvert is Convert without waiting for other holders: ErrTryFailed if the mode is not
// free.
func (l *Lock) TryConvert(ctx context.Context, mode Mode, options ...Option) error {
	return l.engine().TryConvert(ctx, session.Mode(mode), each(options, Option.engine)...)
}

// Name returns the resource's name.
func (l *Lock) Name() string { return l.engine().Name() }

// Lockspace returns the lockspace of the resource.
func (l *Lock) Lockspace() *Lockspace { return (*Lockspace)(l.engine().Lockspace()) }

// Mode returns the mode that the holder can rely on: during a conversion what both modes cover,
// NL after Unlock and after the end of the session. It does not check the time; see Valid.
func (l *Lock) Mode() Mode { return Mode(l.engine().Mode()) }

// Token returns the number of the newest grant. Every grant in the cluster has a greater one
// than all before it. So storage can refuse a writer whose token is smaller than one that it has
// seen for the resource.
func (l *Lock) Token() uint64 { return l.engine().Token() }

// Valid returns nil if the lock is held at this moment, ErrLost if that is in doubt, ErrNotHeld
// after Unlock, ErrDemoted after a failed conversion that has cost it its mode, ErrLeaseExpired after a
// doubt that has outlasted its lease, or what ended the session.
//
// It sends nothing: call it right before every write to what the lock protects. While a
// conversion is in progress, only Mode says what the lock allows.
func (l *Lock) Valid() error { return l.engine().Valid() }

// Context returns a context that ends when the node's locks are in doubt (cause ErrLost), when
// the lock is unlocked (ErrUnlocked) or demoted (ErrDemoted), or when the session ends (its error).
// When Valid returns nil again, as after EventSafe, Context returns a new one. A demotion does not end it
// while the conversion still waits, or if that succeeds: see Mode and Status.
func (l *Lock) Context() context.Context { return l.engine().Context() }

// Unlock unlocks the lock. It does not wait for the servers; all later requests reach them
// after it, and so does Logout. A process that exits without Logout needs UnlockWait. A lock in PW or EX writes what SetValue was given; with
// SpoilValue it marks the value block as not valid instead. The flag Value changes nothing here, and other flags are ErrInvalid.
//
// Other errors: ErrNotHeld if it was unlocked before; ErrBusy while another call converts it, unless
// the context of that call has ended; ErrBusy if processes that Command has started under it do not exit within a second;
// ErrInvalid for a value that is too long; what ended the session. After ErrBusy and ErrInvalid the lock is still held, with one exception:
// a lock below PW that has a value of SetValue is unlocked, and ErrInvalid says that the value is not written.
func (l *Lock) Unlock(flags ...Flag) error { return l.engine().Unlock(session.Flag(union(flags))) }

// UnlockWait is Unlock, but returns when the servers have unlocked the lock. If ctx ends first
// it returns ctx's error, and the request goes on.
func (l *Lock) UnlockWait(ctx context.Context, flags ...Flag) error {
	return l.engine().UnlockWait(ctx, session.Flag(union(flags)))
}

// Status says more about a grant.
type Status uint32

const (
	// Demoted: the lock lost its mode while it waited to be converted, as DemoteOnDeadlock
	// allows. What it protects may have changed.
	Demoted Status = Status(session.Demoted)
	// ValueNotValid: a holder lost PW or EX before it could write the value block, or it used
	// SpoilValue, or the lock servers may have lost a write. Value is what they have from before.
	ValueNotValid Status = Status(session.ValueNotValid)
	// OtherMode: the mode is not the requested one, as OrShared or OrDeferred allows. Mode
	// returns the granted one.
	OtherMode Status = Status(session.OtherMode)
)

// String returns the bits as lower-case words, or "none".
func (s Status) String() string { return session.Status(s).String() }

// Status returns the status of the newest grant. It has Demoted, too, after a conversion that
// failed when the lock had lost its mode already.
func (l *Lock) Status() Status { return Status(l.engine().Status()) }

// Value returns a copy of the resource's value block as this lock has read or written it last,
// nil if it has done neither. With the flag Value a grant reads the block, except for a
// conversion that could write it: from EX, or from PW to PW or a weaker mode.
func (l *Lock) Value() []byte { return l.engine().Value() }

// SetValue sets the value block. The next Unlock, Weaken or conversion of the lock in PW or EX writes it, except a conversion
// from PW to EX. No flag is needed, and nothing is written without SetValue. Shorter values are padded with zeros. value is copied.
//
// If the value is longer than the lockspace's blocks, that call returns ErrInvalid. It needs to know the length for that, from
// JoinOptions.ValueLen or a block that was read. Otherwise Unlock and Weaken take effect without the value, and log a warning.
func (l *Lock) SetValue(value []byte) { l.engine().SetValue(value) }
