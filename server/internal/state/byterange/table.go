package byterange

import (
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/slab"
)

// Max is the last offset of a file. A range that ends there goes on to infinity.
const Max = 1<<63 - 1

// BoundedLevel is the level from which the log and snapshots have a Position or WaitState.Unsearched.
const BoundedLevel = 6

// Kind is how much a range claims. The numbers stand in snapshots.
type Kind uint8

// The kinds. Read ranges of several owners may overlap, a write range overlaps no range of
// another owner.
const (
	Read Kind = iota
	Write

	kinds
)

// weakestConflict returns the weakest kind that conflicts with k.
func (k Kind) weakestConflict() Kind { return Write - k }

// Span is a range of one kind, from its first to its last offset.
type Span struct {
	Start, End uint64
	Kind       Kind
}

func (s Span) valid() bool           { return s.Start <= s.End && s.End <= Max && s.Kind < kinds }
func (s Span) overlaps(o Span) bool  { return s.Start <= o.End && o.Start <= s.End }
func (s Span) conflicts(o Span) bool { return s.overlaps(o) && s.Kind >= o.Kind.weakestConflict() }

// Owner is who holds ranges: a process, an open file, or what else the session tells apart
// by number.
type Owner struct {
	// Session holds the ranges, or held them when they were retained.
	Session uint64
	Number  uint64
	// Entry is the retained entry that the ranges belong to, 0 for those of a live session.
	Entry uint32
}

// File names a file. Locks of flock do not conflict with the others on a file of the same
// name.
type File struct {
	Lockspace uint32
	Name      []byte // 1 to 255 bytes; the table keeps a copy
	Flock     bool
}

func (f File) valid() bool { return len(f.Name) > 0 && len(f.Name) <= slab.MaxName }

// Request asks for a range of a file.
type Request struct {
	// Owner is one of a live session.
	Owner Owner
	File  File
	// Span is what is wanted; for flock only its kind counts.
	Span
	// Wait queues a request that is blocked instead of refusing it. ID then names it within
	// its session.
	Wait bool
	ID   uint64
	// Fair makes the request wait for its turn: also for the request of another owner that has
	// waited longest for ranges of the file, if both conflict. So no request is overtaken by fair
	// ones endlessly. An owner that holds anything does not wait for a turn; if that is a lock
	// outside this table, the caller must not set Fair, see EndTurns.
	Fair bool
	// Timeout is how long the request may wait, in milliseconds, 0 for no limit. The table
	// only lists such requests, see Timed.
	Timeout uint32
	// NoVictim says that the request must not be denied to break a deadlock that is found while
	// it waits. Lock refuses one that would close a circle all the same.
	NoVictim bool
	// Held says that the owner has the range already, outside this table. It passes Table.Barred.
	Held bool
}

// Outcome says what became of a request.
type Outcome uint8

// The outcomes.
const (
	Refused Outcome = iota
	Granted
	Queued
)

// Reply answers a request.
type Reply struct {
	Outcome Outcome
	Reason  reason.Reason // with Refused
	Token   uint64        // with Granted; greater than every earlier one
}

// Step is the place of one call in the log, and what the call brought about.
type Step struct {
	// Index is the log index, Stamp the time in unix milliseconds, for display only.
	Index uint64
	Stamp int64
	// Token is the newest number given. Each grant and each request that is queued takes the
	// next one.
	Token uint64
	// Room is how many ranges and waiting requests may be added, negative for no limit. Granting
	// a request that waited may exceed it by two, since a range can be split.
	Room int
	// SearchSteps, unless it is 0, is after how many steps Lock queues a request without knowing whether that is a deadlock.
	SearchSteps int
	// Grants are the queued requests that were granted, in that order.
	Grants []Grant
	// Later, unless it is nil, takes over when a session closes or unlocks more than ReleaseStep ranges at once. It returns a new retained
	// entry, to which those in one lockspace then belong until ReleaseSome.
	Later func(lockspace uint32) (entry uint32)
}

func (s *Step) hasRoom(growth int) bool { return growth <= 0 || s.Room < 0 || growth <= s.Room }

// Grant says that a queued request was granted.
type Grant struct {
	Owner Owner
	ID    uint64
	Kind  Kind
	Token uint64
	// Queued is when the request began to wait, unix milliseconds.
	Queued int64
}

// Table holds the ranges and the waiting requests of all files. The zero value is empty. It is
// not safe for concurrent use.
type Table struct {
	// Frozen: what is given up is free, but no waiting request is granted, and no new one may be
	// made. After it, GrantAll is due.
	Frozen bool
	// Barred are the lockspaces in which no owner gains anything: requests wait, or are refused with TryFailed. After a removal,
	// GrantAll is due. The table does not change the list.
	Barred []uint32
	// Counter may be nil.
	Counter Counter

	ranges slab.Arena[heldRange]
	waits  slab.Arena[waitingRequest]
	files  slab.Arena[lockedFile]
	shares slab.Arena[share]
	owners slab.Arena[lockOwner]
	names  slab.Names
	timed  slab.List // waiting requests with a timeout, in order of arrival

	// Where the slices of a change begin.
	firstRemoved [4]uint32
	firstFreed   [4]region

	// steps, if a test sets it, counts the records that are looked at.
	steps *int

	// A clone has none of the following.
	waitIndex  slab.Index
	fileIndex  slab.Index
	shareIndex slab.Index
	ownerIndex slab.Index
	groups     map[group]members
	due        map[group]*slab.Heap[dueShare] // of entries whose release in steps has begun
	lockspaces map[uint32]int                 // how many files each has
}

func (t *Table) step() {
	if t.steps != nil {
		*t.steps++
	}
}

// Counts are totals for status displays: ranges that are held, requests that wait, how many of
// these have a timeout, and the files and owners that have any of both.
type Counts struct{ Ranges, Waiting, Timed, Files, Owners int }

// Counts returns the totals.
func (t *Table) Counts() Counts {
	return Counts{t.ranges.Used(), t.waits.Used(), t.timed.Count, t.files.Used(), t.owners.Used()}
}

// Clone returns a copy for the functions that say so. It costs one pointer per 256 records.
func (t *Table) Clone() *Table {
	return &Table{
		Frozen: t.Frozen, Barred: t.Barred,
		ranges: t.ranges.Clone(), waits: t.waits.Clone(), files: t.files.Clone(), shares: t.shares.Clone(),
		owners: t.owners.Clone(), names: t.names.Clone(), timed: t.timed,
	}
}
