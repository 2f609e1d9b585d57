package session

import (
	"fmt"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Mode is the mode of a lock: it decides which other locks conflict with it.
type Mode uint8

// The modes, from the weakest to the strongest.
const (
	NL = Mode(gulmv1.Mode_MODE_NL)
	CR = Mode(gulmv1.Mode_MODE_CR)
	CW = Mode(gulmv1.Mode_MODE_CW)
	PR = Mode(gulmv1.Mode_MODE_PR)
	PW = Mode(gulmv1.Mode_MODE_PW)
	EX = Mode(gulmv1.Mode_MODE_EX)
)

// String returns the mode's two letters.
func (m Mode) String() string { return lockstate.Mode(m).String() }

// ParseMode returns the mode with these two letters, or an error that wraps ErrInvalid.
func ParseMode(s string) (Mode, error) {
	for m := NL; m <= EX; m++ {
		if m.String() == s {
			return m, nil
		}
	}
	return NL, gulmerr.New(ErrInvalid, "mode %q must be one of NL CR CW PR PW EX", s)
}

// Flag modifies a request for a lock or a conversion.
type Flag uint32

const (
	NotifyHolders = Flag(gulmv1.Flag_FLAG_NOQUEUEBAST)
	NoBlocking    = Flag(gulmv1.Flag_FLAG_NOCALLBACKS)

	Value            = Flag(gulmv1.Flag_FLAG_VALBLK)
	SpoilValue       = Flag(gulmv1.Flag_FLAG_IVVALBLK)
	QueueBehind      = Flag(gulmv1.Flag_FLAG_QUECVT)
	DemoteOnDeadlock = Flag(gulmv1.Flag_FLAG_CONVDEADLK)
	Persistent       = Flag(gulmv1.Flag_FLAG_PERSISTENT)
	NoVictim         = Flag(gulmv1.Flag_FLAG_NODLCKWT)
	Expedite         = Flag(gulmv1.Flag_FLAG_EXPEDITE)
	AtHead           = Flag(gulmv1.Flag_FLAG_HEADQUE)
	AnyOrder         = Flag(gulmv1.Flag_FLAG_NOORDER)
	AdoptOrphan      = Flag(gulmv1.Flag_FLAG_ORPHAN)
	DuringRecovery   = Flag(gulmv1.Flag_FLAG_RECOVERY)
	OrShared         = Flag(gulmv1.Flag_FLAG_ALTPR)
	OrDeferred       = Flag(gulmv1.Flag_FLAG_ALTCW)
)

// Policy is what must happen before the locks of a failed node are released.
type Policy int32

const (
	PolicyFence  = Policy(gulmv1.Policy_POLICY_FENCE)
	PolicyManual = Policy(gulmv1.Policy_POLICY_MANUAL)
	PolicyLease  = Policy(gulmv1.Policy_POLICY_LEASE)
)

// maxLease bounds JoinOptions.Lease.
const maxLease = 24 * time.Hour

// State says whether the node's locks are held, as far as the node knows.
type State int32

const (
	StateSafe     State = State(live.StateSafe)
	StateJeopardy State = State(live.StateJeopardy)
	StateLost     State = State(live.StateLost)
	StateExpired  State = State(live.StateExpired)
	StateClosed   State = State(live.StateClosed)
)

// stateNames is indexed by State.
var stateNames = [...]string{"safe", "jeopardy", "lost", "expired", "closed"}

// String returns the state as one lower-case word.
func (s State) String() string {
	if s >= 0 && int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("State(%d)", int32(s))
}

// EventKind says what has happened.
type EventKind int

const (
	EventJeopardy EventKind = iota + 1
	EventLost
	EventSafe
	EventExpired
	EventConnected
	EventDisconnected
	EventShed
)

// eventNames is indexed by EventKind.
var eventNames = [...]string{"", "jeopardy", "lost", "safe", "expired", "connected", "disconnected", "shed"}

// String returns the kind as one lower-case word.
func (k EventKind) String() string {
	if k > 0 && int(k) < len(eventNames) {
		return eventNames[k]
	}
	return fmt.Sprintf("EventKind(%d)", int(k))
}

// Event is one event of a node.
type Event struct {
	Kind   EventKind
	At     time.Time
	Server string
	Err    error
	Missed int
}

// Errors of this library.
var (
	ErrLost     = live.ErrLost
	ErrClosed   = live.ErrClosed
	ErrUnlocked = locks.ErrUnlocked
	ErrDemoted  = locks.ErrDemoted
)

// ErrWaits is no result: a request waits for other holders.
var ErrWaits = locks.ErrWaits

// Errors of the servers.
var (
	ErrTryFailed        = gulmerr.ErrTryFailed
	ErrDeadlock         = gulmerr.ErrDeadlock
	ErrTimedOut         = gulmerr.ErrTimedOut
	ErrCanceled         = gulmerr.ErrCanceled
	ErrExists           = gulmerr.ErrExists
	ErrBusy             = gulmerr.ErrBusy
	ErrNotHeld          = gulmerr.ErrNotHeld
	ErrInvalid          = gulmerr.ErrInvalid
	ErrInUse            = gulmerr.ErrInUse
	ErrNoLockspace      = gulmerr.ErrNoLockspace
	ErrMounted          = gulmerr.ErrMounted
	ErrNotMounted       = gulmerr.ErrNotMounted
	ErrNoJournal        = gulmerr.ErrNoJournal
	ErrNotRecovering    = gulmerr.ErrNotRecovering
	ErrLimit            = gulmerr.ErrLimit
	ErrNodeExpired      = gulmerr.ErrNodeExpired
	ErrNotFenced        = gulmerr.ErrNotFenced
	ErrStaleIncarnation = gulmerr.ErrStaleIncarnation
	ErrNoSession        = gulmerr.ErrNoSession
	ErrNoQuorum         = gulmerr.ErrNoQuorum
	ErrUnavailable      = gulmerr.ErrUnavailable
	ErrUnknownNode      = gulmerr.ErrUnknownNode
	ErrWrongCluster     = gulmerr.ErrWrongCluster
)

// ErrLeaseExpired means that the node was out of touch for the whole lease of a lockspace under PolicyLease.
var ErrLeaseExpired = core.ErrLeaseExpired
