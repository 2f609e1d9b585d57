package session

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/live"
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

// modeNames is indexed by Mode.
var modeNames = [...]string{"NL", "CR", "CW", "PR", "PW", "EX"}

// String returns the mode's two letters.
func (m Mode) String() string {
	if int(m) < len(modeNames) {
		return modeNames[m]
	}
	return fmt.Sprintf("Mode(%d)", uint8(m))
}

// ParseMode returns the mode with these two letters, or an error that wraps ErrInvalid.
func ParseMode(s string) (Mode, error) {
	for m, name := range modeNames {
		if name == s {
			return Mode(m), nil
		}
	}
	return NL, gulmerr.New(ErrInvalid, "mode %q must be one of NL CR CW PR PW EX", s)
}

// valid reports whether m is one of the six modes.
func (m Mode) valid() bool { return int(m) < len(modeNames) }

// conflicting has, for each mode, the modes that others cannot hold at the same time.
var conflicting = [...][]Mode{
	CR: {EX}, CW: {PR, PW, EX}, PR: {CW, PW, EX}, PW: {CW, PR, PW, EX}, EX: {CR, CW, PR, PW, EX},
}

// conflicts reports whether two locks on a resource cannot be held in these modes.
func (m Mode) conflicts(o Mode) bool { return m.valid() && slices.Contains(conflicting[m], o) }

// meet returns the strongest mode that both a and b cover.
func meet(a, b Mode) Mode { return Mode(lockstate.Meet(lockstate.Mode(a), lockstate.Mode(b))) }

// join returns the weakest mode that covers both a and b.
func join(a, b Mode) Mode { return Mode(lockstate.Join(lockstate.Mode(a), lockstate.Mode(b))) }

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

	noQueue = Flag(gulmv1.Flag_FLAG_NOQUEUE)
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
	ErrUnlocked = errors.New("lock was unlocked")
	ErrDemoted  = errors.New("lock was demoted by a failed conversion")
)

// ErrWaits is no result: a request waits for other holders.
var ErrWaits = errors.New("request waits for other holders")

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
