package client

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Mode is the mode of a lock: it decides which other locks conflict with it.
type Mode uint8

// The modes, from the weakest to the strongest. CW and PR are not ordered: neither covers the other.
const (
	// NL is null; it conflicts with no mode.
	NL = Mode(gulmv1.Mode_MODE_NL)
	// CR is concurrent read.
	CR = Mode(gulmv1.Mode_MODE_CR)
	// CW is concurrent write (GFS: Deferred).
	CW = Mode(gulmv1.Mode_MODE_CW)
	// PR is protected read (GFS: Shared).
	PR = Mode(gulmv1.Mode_MODE_PR)
	// PW is protected write.
	PW = Mode(gulmv1.Mode_MODE_PW)
	// EX is exclusive.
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

// ParseMode returns the mode with these two letters, or an error that wraps
// ErrInvalid.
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

// Flag modifies a request for a lock or a conversion. Flags may be combined with | or given one by
// one. The names in parentheses are those of the DLM and of GULM.
type Flag uint32

const (
	// NotifyHolders (NOQUEUEBAST, GULM: Do_CB), with TryLock or TryConvert: the holders that conflict get
	// a blocking callback although the request does not wait.
	NotifyHolders = Flag(gulmv1.Flag_FLAG_NOQUEUEBAST)
	// NoBlocking (GULM: NoCallBacks), with Lock and TryLock: the lock never gets a blocking callback.
	NoBlocking = Flag(gulmv1.Flag_FLAG_NOCALLBACKS)

	// Value (VALBLK; GULM: the LVB) uses the value block: grants read it into Lock.Value, conversions and
	// Unlock from PW or EX write it.
	Value = Flag(gulmv1.Flag_FLAG_VALBLK)
	// SpoilValue (IVVALBLK) marks the value block as not valid where Value would write it.
	SpoilValue = Flag(gulmv1.Flag_FLAG_IVVALBLK)
	// QueueBehind (QUECVT), with Convert to a stronger mode: the conversion waits behind the queued ones,
	// even if it could be granted.
	QueueBehind = Flag(gulmv1.Flag_FLAG_QUECVT)
	// DemoteOnDeadlock (CONVDEADLK), with Convert: instead of failing with ErrDeadlock the lock loses its
	// mode while it waits. Status has Demoted then, and an error matches ErrDemoted.
	DemoteOnDeadlock = Flag(gulmv1.Flag_FLAG_CONVDEADLK)
	// Persistent (PERSISTENT): if the process logs out with the lock, the lock stays with the node as an
	// orphan; see AdoptOrphan and Node.Purge.
	Persistent = Flag(gulmv1.Flag_FLAG_PERSISTENT)
	// NoVictim (NODLCKWT): the request never fails with ErrDeadlock.
	NoVictim = Flag(gulmv1.Flag_FLAG_NODLCKWT)
	// Expedite (EXPEDITE), with Lock in NL: the lock is granted at once, before all queued requests.
	Expedite = Flag(gulmv1.Flag_FLAG_EXPEDITE)
	// AtHead (HEADQUE; with AnyOrder GULM: Priority): the request waits at the head of the queue.
	AtHead = Flag(gulmv1.Flag_FLAG_HEADQUE)
	// AnyOrder (NOORDER; with AtHead GULM: Priority): the request is granted as soon as no holder
	// conflicts with it, before those queued earlier.
	AnyOrder = Flag(gulmv1.Flag_FLAG_NOORDER)
	// AdoptOrphan (ORPHAN), with Lock: takes over an orphan of this node with exactly this name and mode.
	// ErrNotHeld if there is none, ErrTryFailed if it has another mode.
	AdoptOrphan = Flag(gulmv1.Flag_FLAG_ORPHAN)
	// DuringRecovery (GULM: NoExp) ignores retained locks of nodes whose fence has succeeded, so that a
	// recovery can use what they protect. In a lockspace with journals it is allowed to the first mounter,
	// and to nodes that replay a journal there; others get gulmerr.ErrNotRecovering.
	DuringRecovery = Flag(gulmv1.Flag_FLAG_RECOVERY)
	// OrShared (ALTPR; GULM: Any) takes PR if the requested mode is not free. Status has OtherMode then.
	OrShared = Flag(gulmv1.Flag_FLAG_ALTPR)
	// OrDeferred (ALTCW; GULM: Any) takes CW likewise.
	OrDeferred = Flag(gulmv1.Flag_FLAG_ALTCW)

	noQueue = Flag(gulmv1.Flag_FLAG_NOQUEUE)
)

// Policy is what must happen before the locks of a failed node are released.
type Policy int32

const (
	// PolicyFence: the node's fence must have succeeded.
	PolicyFence = Policy(gulmv1.Policy_POLICY_FENCE)
	// PolicyManual: an operator must acknowledge that the node is down (gulm_tool ack), or that it has
	// booted again, even if fence agents have succeeded. Until then its locks block all nodes, also its own
	// next incarnation, and its journal is not replayed. A node that is in such lockspaces only is not
	// fenced by agents, unless the lock servers may have lost log entries and the node does not report to them.
	PolicyManual = Policy(gulmv1.Policy_POLICY_MANUAL)
	// PolicyLease: JoinOptions.Lease must have passed since the last sign of life.
	//
	// THE NODE IS NOT FENCED: if it is cut off or stopped, it may go on writing when other nodes have got
	// its locks. The node learns before that time that its locks are lost, but a stopped process learns
	// nothing, and a write that is already on its way still arrives. So the storage must check Lock.Token
	// with every write, and refuse one with a smaller token than it has seen. Tokens only grow.
	//
	// The exception is possible log loss: a node that does not report to the lock servers then is fenced if it
	// has a fence method.
	//
	// A node that is in such lockspaces only may log in again, without a reboot, when its leases have
	// ended. Such lockspaces cannot be mounted (gulmerr.ErrNoProof).
	PolicyLease = Policy(gulmv1.Policy_POLICY_LEASE)
)

// maxLease bounds JoinOptions.Lease.
const maxLease = 24 * time.Hour

// State says whether the node's locks are held, as far as the node knows.
type State int32

const (
	// StateSafe: a master has acknowledged a heartbeat lately. The locks are held.
	StateSafe State = State(live.StateSafe)
	// StateJeopardy: no heartbeat was acknowledged for half of the expiry time. The locks are still held, but
	// start nothing new.
	StateJeopardy State = State(live.StateJeopardy)
	// StateLost: the servers may expire the node soon, or have expired it. Touch nothing that a lock
	// protects.
	StateLost State = State(live.StateLost)
	// StateExpired: the servers have ended this incarnation or this session. Final.
	StateExpired State = State(live.StateExpired)
	// StateClosed: logged out or closed. Final.
	StateClosed State = State(live.StateClosed)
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
	// EventJeopardy: the state changed from safe to jeopardy.
	EventJeopardy EventKind = iota + 1
	// EventLost: the state changed from jeopardy to lost.
	EventLost
	// EventSafe: the state changed from jeopardy or lost to safe.
	EventSafe
	// EventExpired: the incarnation or the session has ended; Err says why.
	EventExpired
	// EventConnected: the stream to the master at Server has begun.
	EventConnected
	// EventDisconnected: the stream to Server has ended; Err says why.
	EventDisconnected
	// EventShed: the servers hold too many locks: unlock those that are only cached. Repeated until there
	// are few enough.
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
	Kind EventKind
	// At is when the library noticed it.
	At time.Time
	// Server is the address of the server, for connected and disconnected.
	Server string
	// Err says why, for expired, disconnected, jeopardy and lost: for the last two it is a failed probe that
	// has stopped the heartbeats, or why no server acknowledges them.
	Err error
	// Missed counts the older events that were dropped to make room for this one, since the channel was
	// not read. Node.State is always up to date.
	Missed int
}

// KernelDLM says how the DLM of a node's kernel shares its locks.
type KernelDLM int32

const (
	// DLMOverTCP: with those of the other nodes, over one network.
	DLMOverTCP = KernelDLM(gulmv1.KernelDLM_KERNEL_DLM_TCP)
	// DLMOverSCTP: with those of the other nodes, over several networks.
	DLMOverSCTP = KernelDLM(gulmv1.KernelDLM_KERNEL_DLM_SCTP)
	// DLMOfServers: with the lock servers.
	DLMOfServers = KernelDLM(gulmv1.KernelDLM_KERNEL_DLM_SERVERS)
)

// String returns the protocol, or "lock servers".
func (d KernelDLM) String() string {
	switch d {
	case DLMOverTCP:
		return "TCP"
	case DLMOverSCTP:
		return "SCTP"
	case DLMOfServers:
		return "lock servers"
	}
	return fmt.Sprintf("KernelDLM(%d)", int32(d))
}

// Errors of this library.
var (
	// ErrLost: no heartbeat was acknowledged for so long that the node's locks are in doubt. Touch nothing that
	// they protect until EventSafe.
	ErrLost = live.ErrLost
	// ErrClosed: this process has logged out or closed the node.
	ErrClosed = live.ErrClosed
	// ErrUnlocked is the cause when the context of a lock ends with Unlock.
	ErrUnlocked = errors.New("lock was unlocked")
	// ErrDemoted: a conversion has failed, and the lock has lost its former mode or may have; Lock.Mode returns what is left. The
	// conversion's error matches it as well as its own reason. Lock.Valid and Lock.Context report it until a conversion or Weaken
	// succeeds, or the servers answer that the mode was kept. The lock still has to be unlocked.
	ErrDemoted = errors.New("lock was demoted by a failed conversion")
)

// ErrWaits is no result: a request waits for other holders. See TellWait.
var ErrWaits = errors.New("request waits for other holders")

// Errors of the servers. They are also in package gulmerr, which has more of them.
var (
	// ErrTryFailed: the lock is not free, and the request does not wait.
	ErrTryFailed = gulmerr.ErrTryFailed
	// ErrDeadlock: the request can never be granted, since others wait for a lock of the caller. Unlock or
	// weaken that, and try again.
	ErrDeadlock = gulmerr.ErrDeadlock
	// ErrTimedOut: the request has waited for as long as WithTimeout allows.
	ErrTimedOut = gulmerr.ErrTimedOut
	// ErrCanceled: the request was withdrawn, as by Lock.Cancel.
	ErrCanceled = gulmerr.ErrCanceled
	// ErrExists: the lockspace exists, and JoinOptions.Exclusive is set.
	ErrExists = gulmerr.ErrExists
	// ErrBusy: another call for the same lock has not ended.
	ErrBusy = gulmerr.ErrBusy
	// ErrNotHeld: the lock was unlocked, or the servers do not know it.
	ErrNotHeld = gulmerr.ErrNotHeld
	// ErrInvalid: an argument is not valid.
	ErrInvalid = gulmerr.ErrInvalid
	// ErrInUse: the lockspace still has locks, or is joined already.
	ErrInUse = gulmerr.ErrInUse
	// ErrNoLockspace: the lockspace was left.
	ErrNoLockspace = gulmerr.ErrNoLockspace
	// ErrMounted: this node has mounted the lockspace already.
	ErrMounted = gulmerr.ErrMounted
	// ErrNotMounted: the mount has ended.
	ErrNotMounted = gulmerr.ErrNotMounted
	// ErrNoJournal: every journal of the file system belongs to a live node.
	ErrNoJournal = gulmerr.ErrNoJournal
	// ErrNotRecovering: the node does not replay a journal there.
	ErrNotRecovering = gulmerr.ErrNotRecovering
	// ErrLimit: a configured limit is reached.
	ErrLimit = gulmerr.ErrLimit
	// ErrNodeExpired: the servers have expired this incarnation. Stop all I/O at once.
	ErrNodeExpired = gulmerr.ErrNodeExpired
	// ErrNotFenced: an earlier incarnation of the node is not fenced yet.
	ErrNotFenced = gulmerr.ErrNotFenced
	// ErrStaleIncarnation: another boot of the node is logged in.
	ErrStaleIncarnation = gulmerr.ErrStaleIncarnation
	// ErrNoSession: the servers do not know the session.
	ErrNoSession = gulmerr.ErrNoSession
	// ErrNoQuorum: there is no master at the moment.
	ErrNoQuorum = gulmerr.ErrNoQuorum
	// ErrUnavailable: no server could be reached, or none answered in time.
	ErrUnavailable = gulmerr.ErrUnavailable
	// ErrUnknownNode: nodes.ccs has no node of that name.
	ErrUnknownNode = gulmerr.ErrUnknownNode
	// ErrWrongCluster: the servers belong to another cluster.
	ErrWrongCluster = gulmerr.ErrWrongCluster
)
