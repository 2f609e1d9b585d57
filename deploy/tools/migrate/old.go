package main

import (
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// oldState is the state of the release. encoding/gob matches fields by their names there. Types of today stand where names and
// numbers have kept their meaning. What is left out served only sessions that go on, or follows from the rest.
type oldState struct {
	Image struct {
		Index, Term uint64
		Limits      state.Limits
		Breaker     state.Breaker
		Counters    lock.Counters
		LastSession uint64
		Nodes       []oldNode
		Sessions    []struct{ Session oldSession }
		Spaces      []lock.SpaceState
		Journals    []oldJournals
	}
	Resources []oldResource
	Files     []oldFile
}

type oldNode struct {
	Name, BootID      string
	State             member.State
	Number            uint32
	Incarnation, Seen uint64
	Since             int64
	Fence             oldFence
	Ledger            struct {
		Past    []oldFence
		Outlets []member.Outlet
		Manual  []member.ManualFence
		Held    bool
	}
}

type oldFence struct {
	Incarnation                uint64
	State                      member.FenceState
	Reason, By, Operator, Word string
	Wanted, Settled            int64
	Rounds                     uint32
	Attempts                   []member.Attempt
	Power, Late, Cut           bool
}

type oldSession struct {
	Number, Incarnation uint64
	Node, Process       string
	LoginID             member.LoginID
	Expiry, Watchdog    int64
	Frozen              bool
	Flags               member.SessionFlags
}

// oldOwner is a session's number, or the bits of a kind below and a node's number.
type oldOwner uint64

// The kinds of owners.
const (
	ofSession oldOwner = 0
	// orphans are persistent locks whose process has ended.
	orphans oldOwner = 0b1000 << 60
	// remains were withdrawn, or belonged to a fenced node, and wait for a journal or a drop.
	remains oldOwner = 0b1100 << 60
	// awaited belonged to a fenced node in a lockspace with the policy manual, and wait for an acknowledgement.
	awaited oldOwner = 0b1110 << 60
	// awaitedRemains are the same, but were remains before the node failed.
	awaitedRemains oldOwner = 0b1111 << 60
)

func (o oldOwner) kind() oldOwner { return o & (0b1111 << 60) }

type oldResource struct {
	Lockspace    uint32
	Name         []byte
	Locks        []oldLock
	Value        []byte
	ValueVersion uint64
	ValueInvalid bool
}

type oldLock struct {
	Session oldOwner
	// Origin is the session that left the lock to its node.
	Origin       uint32
	ID           lock.ID
	Queue        lock.Queue
	Granted      lock.Mode
	Flags        lock.Flags
	Token, Order uint64
	Stamp        int64
}

type oldFile struct {
	Lockspace uint32
	Name      []byte
	// Gulm: the ranges are parts of the key Name.
	Flock, Gulm bool
	Ranges      []oldRange
	Waits       []struct{ ID uint64 }
}

type oldRange struct {
	Owner struct {
		Session        oldOwner
		Number, Origin uint64
	}
	Start, End, Token uint64
	Kind              byterange.Kind
	Stamp             int64
}

type oldJournals struct {
	Lockspace uint32
	Journals  []oldJournal
	Mounts    []oldMount
	// Late are remains whose journal is replayed. They wait for a fence or an acknowledgement only.
	Late []oldRemains
}

type oldJournal struct {
	// Left are those that left the journal dirty, oldest first.
	Left      []oldRemains
	Recoverer uint64
	Since     int64
	Begun     uint32
	Error     string
	// Awaits is a node that failed while it replayed the journal, and must be acknowledged.
	Awaits string
}

type oldMount struct {
	Session uint64
	Life    member.NodeID
	JID     int
}

type oldRemains struct {
	Life member.NodeID
	// Sessions are the origins of the locks; there is at least one.
	Sessions []uint64
	// Word: the node must be acknowledged.
	Word bool
}

// until returns what the remains wait for besides a journal and a pending fence.
func (r *oldRemains) until() retained.Condition {
	if r.Word {
		return retained.Operator
	}
	return 0
}
