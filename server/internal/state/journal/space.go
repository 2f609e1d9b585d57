package journal

import (
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// Limits of what the ledger keeps.
const (
	// MaxJournals is how many journals a lockspace may have.
	MaxJournals = 1024
	// MaxText bounds the reason of a failed replay, in bytes.
	MaxText = 256
	// MaxFailed is how many mounters that failed to replay a journal are remembered.
	MaxFailed = 64
	// NoJID is the journal of a mount that has none.
	NoJID = retained.NoJournal
)

// MountState is where a mount stands. The numbers stand in snapshots.
type MountState uint8

// The states of a mount.
const (
	// Waiting: for the first mounter, a fence, or a journal.
	Waiting MountState = iota
	// First: it replays all journals; other mounts wait.
	First
	// Mounted: it works.
	Mounted
)

// Mount is one node's mount of a lockspace.
type Mount struct {
	Session uint64
	member.NodeID
	// Spectator: read only, without a journal.
	Spectator bool
	State     MountState
	// JID is the mount's journal, NoJID while it waits and for spectators.
	JID int
	// Changed is the log index of the last change that the session must know.
	Changed uint64
	// Since is when the state began, the master's unix milliseconds.
	Since int64
}

// Fields lists the fields for snapshots.
func (m *Mount) Fields(c *record.Coder) {
	record.Uint(c, 1, &m.Session)
	record.String(c, 2, &m.Node)
	record.Uint(c, 3, &m.Incarnation)
	record.Bool(c, 4, &m.Spectator)
	record.Uint(c, 5, &m.State)
	record.Int(c, 6, &m.JID)
	record.Uint(c, 7, &m.Changed)
	record.Int(c, 8, &m.Since)
}

// canReplay reports whether a mount can replay the journals of others.
func (m *Mount) canReplay() bool { return m.State == Mounted && !m.Spectator }

// Journal is one journal of a lockspace.
type Journal struct {
	// Mounter is the session that has it mounted, 0 for none.
	Mounter uint64
	// Replayer is the session that replays it, 0 for none, Changed the log index at
	// which it was told to.
	Replayer uint64
	Changed  uint64
	// Since is when its state began, the master's unix milliseconds.
	Since int64
	// Attempts counts replays since it became dirty. Failed are the sessions that could
	// not replay it, newest last, and Error is what the newest said.
	Attempts uint32
	Failed   []uint64
	Error    string
}

// Fields lists the fields for snapshots.
func (j *Journal) Fields(c *record.Coder) {
	record.Uint(c, 1, &j.Mounter)
	record.Uint(c, 2, &j.Replayer)
	record.Uint(c, 3, &j.Changed)
	record.Int(c, 4, &j.Since)
	record.Uint(c, 5, &j.Attempts)
	record.Uints(c, 6, &j.Failed)
	record.String(c, 7, &j.Error)
}

// stopReplay takes a replay from its mounter.
func (j *Journal) stopReplay(stamp int64) {
	j.Replayer = 0
	j.Changed = 0
	j.Since = stamp
}

// Space is a lockspace with journals.
type Space struct {
	Lockspace uint32
	// Journals are by jid.
	Journals []Journal
	// Mounts are in the order in which they were asked for.
	Mounts []Mount
}

// Fields lists the fields for snapshots.
func (p *Space) Fields(c *record.Coder) {
	record.Uint(c, 1, &p.Lockspace)
	record.List(c, 2, &p.Journals)
	record.List(c, 3, &p.Mounts)
}

// mount returns the mount of a session, nil if it has none.
func (p *Space) mount(session uint64) *Mount {
	for i := range p.Mounts {
		if p.Mounts[i].Session == session {
			return &p.Mounts[i]
		}
	}
	return nil
}

// hasReplayer reports whether a mount can replay the journals of others. Without one the next mounter is the
// first, and replays all.
func (p *Space) hasReplayer() bool {
	return slices.ContainsFunc(p.Mounts, func(m Mount) bool { return m.canReplay() })
}

// replays counts the journals that a session replays.
func (p *Space) replays(session uint64) int {
	n := 0
	for i := range p.Journals {
		if p.Journals[i].Replayer == session {
			n++
		}
	}
	return n
}

// Mount returns the mount of a session, false if it has asked for none.
func (p *Space) Mount(session uint64) (Mount, bool) {
	if m := p.mount(session); m != nil {
		return *m, true
	}
	return Mount{}, false
}

// Dirty is what the retained entries say of one journal.
type Dirty struct {
	// Left is who left it dirty last; the zero value for a clean journal.
	Left member.NodeID
	// Blocked: a node that may still write has used it. By is that node, Until what must
	// happen first: retained.Fence or retained.Operator.
	Blocked bool
	By      string
	Until   retained.Condition
	// Replayer: By was replaying it.
	Replayer bool
}

// Is reports whether the journal must be replayed.
func (d *Dirty) Is() bool { return d.Left.Node != "" }

// EventKind is what a session is told.
type EventKind uint8

// The kinds.
const (
	// EventMounted: the mount that waited has its journal.
	EventMounted EventKind = iota + 1
	// EventRecover: replay a journal.
	EventRecover
)

// Event is for the session that mounts.
type Event struct {
	Session   uint64
	Kind      EventKind
	Lockspace uint32
	JID       int
	// First says with EventMounted that all journals are to be replayed.
	First bool
	// Left says with EventRecover who left the journal last.
	Left member.NodeID
}

// clip cuts a text to MaxText bytes, and no character in two.
func clip(s string) string {
	if len(s) <= MaxText {
		return s
	}
	end := MaxText
	for end > 0 && s[end]&0xc0 == 0x80 {
		end--
	}
	return s[:end]
}

// copied is slices.Clone, but nil for an empty slice: a copy compares equal to what comes
// out of a snapshot.
func copied[T any](s []T) []T { return append([]T(nil), s...) }
