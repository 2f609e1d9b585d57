package client

import (
	"time"

	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Mode is the mode of a lock: it decides which other locks conflict with it.
type Mode uint8

// The modes, from the weakest to the strongest. CW and PR are not ordered: neither covers the other.
const (
	// NL is null; it conflicts with no mode.
	NL Mode = Mode(gulmv1.Mode_MODE_NL)
	// CR is concurrent read.
	CR Mode = Mode(gulmv1.Mode_MODE_CR)
	// CW is concurrent write (GFS: Deferred).
	CW Mode = Mode(gulmv1.Mode_MODE_CW)
	// PR is protected read (GFS: Shared).
	PR Mode = Mode(gulmv1.Mode_MODE_PR)
	// PW is protected write.
	PW Mode = Mode(gulmv1.Mode_MODE_PW)
	// EX is exclusive.
	EX Mode = Mode(gulmv1.Mode_MODE_EX)
)

// String returns the mode's two letters.
func (m Mode) String() string { return lockstate.Mode(m).String() }

// ParseMode returns the mode with these two letters, or an error that wraps
// ErrInvalid.
func ParseMode(s string) (Mode, error) {
	for m := NL; m <= EX; m++ {
		if m.String() == s {
			return m, nil
		}
	}
	return NL, gulmerr.New(ErrInvalid, "mode %q must be one of NL CR CW PR PW EX", s)
}

// Flag modifies a request for a lock or a conversion. Flags may be combined with | or given one by
// one. A call returns ErrInvalid for a flag that is not for it. The names in parentheses are those of the DLM and of GULM.
type Flag uint32

const (
	// NotifyHolders (NOQUEUEBAST, GULM: Do_CB), with TryLock or TryConvert: the holders that conflict get
	// a blocking callback although the request does not wait.
	NotifyHolders Flag = Flag(gulmv1.Flag_FLAG_NOQUEUEBAST)
	// NoBlocking (GULM: NoCallBacks), with Lock and TryLock: the lock never gets a blocking callback.
	NoBlocking Flag = Flag(gulmv1.Flag_FLAG_NOCALLBACKS)

	// Value (VALBLK; GULM: the LVB) lets the grant read the value block into Lock.Value. Lock.SetValue writes it.
	Value Flag = Flag(gulmv1.Flag_FLAG_VALBLK)
	// SpoilValue (IVVALBLK), with an unlock or a conversion that could write the value block (see Lock.SetValue), marks it as not valid instead.
	SpoilValue Flag = Flag(gulmv1.Flag_FLAG_IVVALBLK)
	// QueueBehind (QUECVT), with Convert to a stronger mode: the conversion waits behind the queued ones,
	// even if it could be granted.
	QueueBehind Flag = Flag(gulmv1.Flag_FLAG_QUECVT)
	// DemoteOnDeadlock (CONVDEADLK), with Convert: instead of failing with ErrDeadlock the lock loses its
	// mode while it waits. Status has Demoted then, and an error matches ErrDemoted. A lock that loses PW marks the value block as not valid.
	DemoteOnDeadlock Flag = Flag(gulmv1.Flag_FLAG_CONVDEADLK)
	// Persistent (PERSISTENT): if the process logs out with the lock, the lock stays with the node as an
	// orphan; see AdoptOrphan and Node.Purge.
	Persistent Flag = Flag(gulmv1.Flag_FLAG_PERSISTENT)
	// NoVictim (NODLCKWT): the request never fails with ErrDeadlock.
	NoVictim Flag = Flag(gulmv1.Flag_FLAG_NODLCKWT)
	// Expedite (EXPEDITE), with Lock in NL: the lock is granted at once, before all queued requests.
	Expedite Flag = Flag(gulmv1.Flag_FLAG_EXPEDITE)
	// AtHead (HEADQUE; with AnyOrder GULM: Priority): the request waits at the head of the queue.
	AtHead Flag = Flag(gulmv1.Flag_FLAG_HEADQUE)
	// AnyOrder (NOORDER; with AtHead GULM: Priority): the request is granted as soon as no holder
	// conflicts with it, before those queued earlier.
	AnyOrder Flag = Flag(gulmv1.Flag_FLAG_NOORDER)
	// AdoptOrphan (ORPHAN), with Lock: takes over an orphan of this node with exactly this name and mode.
	// ErrNotHeld if there is none, ErrTryFailed if it has another mode.
	AdoptOrphan Flag = Flag(gulmv1.Flag_FLAG_ORPHAN)
	// DuringRecovery (GULM: NoExp) ignores retained locks of nodes whose fence has succeeded, so that a
	// recovery can use what they protect. In a lockspace with journals it is allowed to the first mounter,
	// and to nodes that replay a journal there; others get gulmerr.ErrNotRecovering.
	DuringRecovery Flag = Flag(gulmv1.Flag_FLAG_RECOVERY)
	// OrShared (ALTPR; GULM: Any) takes PR if the requested mode is not free. Status has OtherMode then.
	OrShared Flag = Flag(gulmv1.Flag_FLAG_ALTPR)
	// OrDeferred (ALTCW; GULM: Any) takes CW likewise.
	OrDeferred Flag = Flag(gulmv1.Flag_FLAG_ALTCW)
)

// Policy is what must happen before the locks of a failed node are released.
type Policy int32

const (
	// PolicyFence: the node's fence must have succeeded.
	PolicyFence Policy = Policy(gulmv1.Policy_POLICY_FENCE)
	// PolicyManual: an operator must acknowledge that the node is down (gulm_tool ack), or that it has
	// booted again, even if fence agents have succeeded. Until then its locks block all nodes, also its own
	// next incarnation, and its journal is not replayed. A node that is in such lockspaces only is not
	// fenced by agents, unless the lock servers may have lost log entries and the node does not report to them.
	PolicyManual Policy = Policy(gulmv1.Policy_POLICY_MANUAL)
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
	PolicyLease Policy = Policy(gulmv1.Policy_POLICY_LEASE)
)

// maxLease bounds JoinOptions.Lease.
const maxLease = 24 * time.Hour
