package client

import (
	"time"

	"lock_gulmd/client/internal/session"
)

// Option modifies a request for a lock or a conversion: a Flag, WithOwner or WithTimeout.
type Option interface{ engine() session.Option }

func (f Flag) engine() session.Option { return session.Flag(f) }

// option is an Option other than a Flag.
type option struct{ of session.Option }

func (o option) engine() session.Option { return o.of }

// WithOwner names the owner of the lock within the process: a number of the caller's choice for a
// thread, task or transaction, not 0 (the DLM's xid). An owner must not unlock what it holds
// before all its requests that wait have ended. So owners that wait for each other in a cycle
// are deadlocked: the youngest request of the cycle without NoVictim fails with ErrDeadlock, and
// the error describes the cycle, except after a reconnection. Such deadlocks are not detected
// between locks without owners. A conversion without this option does not change the lock's owner.
func WithOwner(number uint64) Option { return option{session.WithOwner(number)} }

// TellWait, with StartLock and StartConvert, lets JoinOptions.OnResult know that a request waits: it gets ErrWaits first, and
// the result later. Other calls return ErrInvalid for it.
func TellWait() Option { return option{session.TellWait()} }

// WithTimeout limits how long the request waits: after 1 ms to about 49 days it fails with
// ErrTimedOut, and a conversion leaves the lock as it was, but see ErrDemoted. The servers measure the time from when
// the request is queued, and a new master starts again from 0. So this process measures it as well,
// and gives up a second later, except for StartLock and StartConvert.
//
// The error also matches context.DeadlineExceeded. With less than 1 ms, such as the time until a deadline
// that has passed, no request is made and the error matches that and ErrInvalid, but not ErrTimedOut.
func WithTimeout(d time.Duration) Option { return option{session.WithTimeout(d)} }

// Mode is the mode of a lock: it decides which other locks conflict with it.
type Mode uint8

// The modes, from the weakest to the strongest. CW and PR are not ordered: neither covers the other.
const (
	// NL is null; it conflicts with no mode.
	NL Mode = Mode(session.NL)
	// CR is concurrent read.
	CR Mode = Mode(session.CR)
	// CW is concurrent write (GFS: Deferred).
	CW Mode = Mode(session.CW)
	// PR is protected read (GFS: Shared).
	PR Mode = Mode(session.PR)
	// PW is protected write.
	PW Mode = Mode(session.PW)
	// EX is exclusive.
	EX Mode = Mode(session.EX)
)

// String returns the mode's two letters.
func (m Mode) String() string { return session.Mode(m).String() }

// ParseMode returns the mode with these two letters, or an error that wraps
// ErrInvalid.
func ParseMode(s string) (Mode, error) {
	mode, err := session.ParseMode(s)
	return Mode(mode), err
}

// Flag modifies a request for a lock or a conversion. Flags may be combined with | or given one by
// one. A call returns ErrInvalid for a flag that is not for it. The names in parentheses are those of the DLM and of GULM.
type Flag uint32

const (
	// NotifyHolders (NOQUEUEBAST, GULM: Do_CB), with TryLock or TryConvert: the holders that conflict get
	// a blocking callback although the request does not wait.
	NotifyHolders Flag = Flag(session.NotifyHolders)
	// NoBlocking (GULM: NoCallBacks), with Lock and TryLock: the lock never gets a blocking callback.
	NoBlocking Flag = Flag(session.NoBlocking)

	// Value (VALBLK; GULM: the LVB) lets the grant read the value block into Lock.Value. Lock.SetValue writes it.
	Value Flag = Flag(session.Value)
	// SpoilValue (IVVALBLK), with an unlock or a conversion that could write the value block (see Lock.SetValue), marks it as not valid instead.
	SpoilValue Flag = Flag(session.SpoilValue)
	// QueueBehind (QUECVT), with Convert to a stronger mode: the conversion waits behind the queued ones,
	// even if it could be granted.
	QueueBehind Flag = Flag(session.QueueBehind)
	// DemoteOnDeadlock (CONVDEADLK), with Convert: instead of failing with ErrDeadlock the lock loses its
	// mode while it waits. Status has Demoted then, and an error matches ErrDemoted. A lock that loses PW marks the value block as not valid.
	DemoteOnDeadlock Flag = Flag(session.DemoteOnDeadlock)
	// Persistent (PERSISTENT): if the process logs out with the lock, the lock stays with the node as an
	// orphan; see AdoptOrphan and Node.Purge.
	Persistent Flag = Flag(session.Persistent)
	// NoVictim (NODLCKWT): the request never fails with ErrDeadlock.
	NoVictim Flag = Flag(session.NoVictim)
	// Expedite (EXPEDITE), with Lock in NL: the lock is granted at once, before all queued requests.
	Expedite Flag = Flag(session.Expedite)
	// AtHead (HEADQUE; with AnyOrder GULM: Priority): the request waits at the head of the queue.
	AtHead Flag = Flag(session.AtHead)
	// AnyOrder (NOORDER; with AtHead GULM: Priority): the request is granted as soon as no holder
	// conflicts with it, before those queued earlier.
	AnyOrder Flag = Flag(session.AnyOrder)
	// AdoptOrphan (ORPHAN), with Lock: takes over an orphan of this node with exactly this name and mode.
	// ErrNotHeld if there is none, ErrTryFailed if it has another mode.
	AdoptOrphan Flag = Flag(session.AdoptOrphan)
	// DuringRecovery (GULM: NoExp) ignores retained locks of nodes whose fence has succeeded, so that a
	// recovery can use what they protect. In a lockspace with journals it is allowed to the first mounter,
	// and to nodes that replay a journal there; others get gulmerr.ErrNotRecovering.
	DuringRecovery Flag = Flag(session.DuringRecovery)
	// OrShared (ALTPR; GULM: Any) takes PR if the requested mode is not free. Status has OtherMode then.
	OrShared Flag = Flag(session.OrShared)
	// OrDeferred (ALTCW; GULM: Any) takes CW likewise.
	OrDeferred Flag = Flag(session.OrDeferred)
)
