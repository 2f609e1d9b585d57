package lock

import (
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// Session is one logged-in process of a node; 0 is none. Numbers only grow.
type Session uint64

// ID is a session's own number for one of its locks; 0 is none.
type ID uint64

// Flags modify one request. The numbers are the DLM's where the DLM has the
// flag.
type Flags uint32

// The flags. Any other bit makes a request Invalid.
const (
	// NoQueue fails with TryFailed instead of waiting.
	NoQueue Flags = 0x1
	// ValBlk lets the value block take part; see value.go.
	ValBlk Flags = 0x8
	// QueCvt queues a conversion behind those that are queued already, instead
	// of granting it in place. Only for conversions that claim more.
	QueCvt Flags = 0x10
	// IvValBlk marks the value block as not valid instead of writing it.
	IvValBlk Flags = 0x20
	// ConvDeadlk lets go of the held mode (Demoted) instead of refusing a
	// conversion that would deadlock. Not with NoQueue.
	ConvDeadlk Flags = 0x40
	// Persistent leaves the lock to its node as an orphan when the session ends.
	Persistent Flags = 0x80
	// NoDlckWt never makes this request the victim of a deadlock: it stays
	// queued.
	NoDlckWt Flags = 0x100
	// Expedite grants a new NL lock before all queued requests.
	Expedite Flags = 0x400
	// NoQueueBast sends blocking callbacks although NoQueue makes the request
	// fail. Without NoQueue it changes nothing.
	NoQueueBast Flags = 0x800
	// HeadQue queues at the head instead of the tail.
	HeadQue Flags = 0x1000
	// NoOrder ignores the order of the queues.
	NoOrder Flags = 0x2000
	// Orphan takes over an orphan of the node that has exactly this name and
	// mode, instead of making a lock. With Unlock a lock that was taken over becomes an orphan again.
	// With Delegation it means something else: see ranges.FlagsTakeBack.
	Orphan Flags = 0x4000
	// AltPR and AltCW take PR or CW if the wanted mode is not free (AltMode).
	AltPR Flags = 0x8000
	AltCW Flags = 0x10000
	// ForceUnlock is for Unlock: it changes nothing, since every Unlock also works
	// on a lock that waits.
	ForceUnlock Flags = 0x20000
	// Timeout bounds the wait. The engine only remembers the bound: the caller has the
	// clock and ends the wait with Deny.
	Timeout Flags = 0x40000
	// NoCallbacks never sends this lock a blocking callback. It belongs to the lock and
	// is set by the request that makes it.
	NoCallbacks Flags = 0x1000000
	// Recovery is granted beside retained locks that wait for a recovery; see
	// recovery.go. The caller decides who may use it.
	Recovery Flags = 0x2000000
	// Cached is for a lock that its session may keep although nothing uses it. It belongs to the
	// lock until the session answers a blocking callback with InUse; see tries.go. In the log it also selects
	// MayBeUnused in place of InUse, and ReleaseEarlier in place of Purge.
	Cached Flags = 0x4000000
	// Delegation requests or converts the delegation of a range of inodes, and Report enters a lock that was granted
	// under one; see inodes.go. Neither stays with the lock. Both together are ranges.FlagsSettle.
	Delegation Flags = 0x8000000
	Report     Flags = 0x10000000
	// AwaitReports lets a request with NoQueue wait until the delegations of its inode have ended. It does not stay with the lock.
	AwaitReports Flags = 0x20000000

	commonFlags = NoQueue | ValBlk | IvValBlk | Persistent | NoDlckWt | NoQueueBast | HeadQue | NoOrder |
		AltPR | AltCW | Timeout | Recovery
	lockFlags    = commonFlags | Expedite | Orphan | NoCallbacks | Cached
	convertFlags = commonFlags | QueCvt | ConvDeadlk
	unlockFlags  = ValBlk | IvValBlk | ForceUnlock | Orphan

	// keptFlags belong to a lock and not to its newest request.
	keptFlags = NoCallbacks | Cached
)

// WaitOptions are for requests that may wait.
type WaitOptions struct {
	// Owner is the session's own number for the process, thread or transaction that asks
	// (the DLM's xid); 0 for none. An owner gives up what it holds only after all that it
	// waits for has an answer, so owners that wait for each other in a circle are a
	// deadlock; see deadlock.go.
	Owner uint64
	// Timeout bounds the wait, milliseconds; it goes with the flag Timeout.
	Timeout uint32
}

// matches reports whether the flags go with the options.
func (w *WaitOptions) matches(flags Flags) bool { return (flags&Timeout != 0) == (w.Timeout != 0) }

// Status says more about a grant. The bits are the DLM's.
type Status uint8

// The status bits.
const (
	// Demoted: the lock let go of its mode while it waited (ConvDeadlk).
	Demoted Status = 1
	// ValNotValid: the value block may be older than what it describes, since its last
	// writer failed.
	ValNotValid Status = 2
	// AltMode: the mode is not the one asked for (AltPR, AltCW).
	AltMode Status = 4
	// FirstMounter, with Mounted: the mounter replays all journals, others wait.
	FirstMounter Status = 0x40
)

// Limits of names, in bytes.
const (
	MaxName          = 255
	MaxLockspaceName = 64
)

// Outcome is what became of a request. The numbers stand in snapshots.
type Outcome uint8

// The outcomes, as in gulm.v1.Outcome.
const (
	Refused Outcome = iota
	Granted
	Queued
	Unlocked
	Cancelled
	Joined
	Left
)

// The outcomes of requests about mounts and journals.
const (
	// Mounted: Number is the journal; Status has FirstMounter if all journals are
	// to be replayed.
	Mounted Outcome = iota + 24
	// Noted: done.
	Noted
)

// Reply answers one request.
type Reply struct {
	Outcome Outcome
	// Reason is set with Refused only.
	Reason reason.Reason
	// Mode is held after Granted and after the Cancelled of a conversion, and
	// is wanted with Queued.
	Mode Mode
	// Status says more with Granted.
	Status Status
	// Number is the lockspace's, with Joined, or how many locks were released.
	Number uint32
	// Token numbers the grant; it grows with every grant in the cluster.
	Token uint64
	// Value is the value block, if it was read; the caller owns it.
	Value []byte
	// Conflicts answers RangeTest, Holders answers Query, with TryFailed. More says that
	// there are others than those. The caller owns them.
	Conflicts []byterange.RangeState
	Holders   []Holder
	More      bool
}

// Fields lists the fields for snapshots, which keep unconfirmed replies.
func (r *Reply) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Outcome)
	record.Uint(c, 2, &r.Reason)
	record.Uint(c, 3, &r.Mode)
	record.Uint(c, 4, &r.Status)
	record.Uint(c, 5, &r.Token)
	record.Uint(c, 6, &r.Number)
	record.Bytes(c, 7, &r.Value)
	record.List(c, 8, &r.Conflicts)
	record.List(c, 9, &r.Holders)
	record.Bool(c, 10, &r.More)
}

func refuse(r reason.Reason) Reply { return Reply{Outcome: Refused, Reason: r} }

// EventKind is what happened to a lock without its session asking.
type EventKind uint8

// The kinds, as in gulm.v1.EventKind.
const (
	// EventGranted: a queued request was granted.
	EventGranted EventKind = 1
	// EventBlocking: a blocking callback. A request for Mode waits for this lock.
	EventBlocking EventKind = 2
	// EventDenied: the queued request is over for Reason. A lock that waited is gone,
	// and its session acknowledges that with an Unlock; one that converted is held in
	// Mode.
	EventDenied EventKind = 3
)

// Event is for the session that owns the lock.
type Event struct {
	Session Session
	Lock    ID
	Kind    EventKind
	Mode    Mode
	// Status says more with EventGranted.
	Status Status
	// Reason is set with EventDenied only.
	Reason reason.Reason
	Token  uint64
	// Value is the value block, if it was read; the receiver owns it.
	Value []byte
	// Detail says more with EventDenied, for people: the cycle of a deadlock. It is not
	// repeated after a resume.
	Detail string
}

// Limits bound the table; 0 means no limit.
type Limits struct {
	Locks      uint64
	Resources  uint64
	Lockspaces uint64
	// Bypass is how many requests may bypass a waiting one because their flags ask for
	// it; 0 means DefaultBypass.
	Bypass uint64
}

// DefaultBypass is how many requests may bypass the oldest waiting one, because their
// flags ask for it, before they have to wait behind it.
const DefaultBypass = 100

// locksFor returns how many locks there may be for a request with these flags to be accepted.
// Those with Recovery may double the limit: if a failed node had filled the table, its journal
// could never be replayed, and its locks never be released.
func (l *Limits) locksFor(flags Flags) uint64 {
	if flags&Recovery != 0 {
		return 2 * l.Locks
	}
	return l.Locks
}

// overLimit reports whether one more would exceed a limit.
func overLimit(have int, limit uint64) bool { return limit > 0 && uint64(have) >= limit }

// checkName refuses names of impossible length.
func checkName(name []byte, limit int) reason.Reason {
	if len(name) == 0 || len(name) > limit {
		return reason.Invalid
	}
	return reason.None
}
