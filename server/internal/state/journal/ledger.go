package journal

import (
	"cmp"
	"math"
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// Ledger knows all lockspaces with journals. Use New. Not safe for concurrent use.
//
// A journal that became free, dirty or unblocked is handed out by Assign, which the
// caller calls after every change but Mount.
type Ledger struct {
	retained *retained.Table
	spaces   []Space // by lockspace
	index    uint64
	stamp    int64
	level    uint32
	events   []Event
	notes    []Note
}

// New returns an empty ledger; which journals are dirty is read from, and written to, the
// retained entries.
func New(entries *retained.Table) Ledger { return Ledger{retained: entries} }

// Clone returns a copy that shares nothing with l, for a copy of the retained entries.
func (l *Ledger) Clone(entries *retained.Table) Ledger {
	return Ledger{retained: entries, spaces: l.Copy(), index: l.index, stamp: l.stamp}
}

// Begin says where in the log the following calls stand, and when.
func (l *Ledger) Begin(index uint64, stamp int64) { l.index, l.stamp = index, stamp }

// SetLevel says which level the cluster has during the following calls; without it the rules are those of level 1.
func (l *Ledger) SetLevel(level uint32) { l.level = level }

// TakeEvents returns what happened since it was last called; the caller owns it.
func (l *Ledger) TakeEvents() []Event {
	events := l.events
	l.events = nil
	return events
}

// PendingEvents returns how many events TakeEvents would return.
func (l *Ledger) PendingEvents() int { return len(l.events) }

func (l *Ledger) find(lockspace uint32) (int, bool) {
	return slices.BinarySearchFunc(l.spaces, lockspace, func(p Space, n uint32) int { return cmp.Compare(p.Lockspace, n) })
}

// space returns a lockspace with journals, nil if it has none.
func (l *Ledger) space(lockspace uint32) *Space {
	if at, ok := l.find(lockspace); ok {
		return &l.spaces[at]
	}
	return nil
}

// MountRequest asks for a mount.
type MountRequest struct {
	Lockspace uint32
	Session   uint64
	member.NodeID
	// Spectator mounts read only, without a journal.
	Spectator bool
	// Journals is how many the file system has, 1 to MaxJournals; 0 for a
	// spectator that does not know. A greater number than before adds journals.
	Journals int
}

// Mount asks for a mount: First or Mounted, or Waiting, and then an EventMounted
// follows. Refused with Mounted if the node has mounted the lockspace already,
// Invalid, Policy if the file system had more journals before, or NoJournal if
// each journal belongs to a mount or is promised to one.
func (l *Ledger) Mount(req MountRequest) (Mount, reason.Reason) {
	if req.Journals < 0 || req.Journals > MaxJournals || req.Journals == 0 && !req.Spectator {
		return Mount{}, reason.Invalid
	}
	at, known := l.find(req.Lockspace)
	if known {
		if why := l.spaces[at].checkMount(&req); why != reason.None {
			return Mount{}, why
		}
	} else {
		l.spaces = slices.Insert(l.spaces, at, Space{Lockspace: req.Lockspace})
	}

	p := &l.spaces[at]
	for len(p.Journals) < req.Journals {
		p.Journals = append(p.Journals, Journal{Since: l.stamp})
	}
	p.Mounts = append(p.Mounts, Mount{
		Session: req.Session, NodeID: req.NodeID, Spectator: req.Spectator, JID: NoJID, Changed: l.index, Since: l.stamp,
	})

	before := len(l.events)
	l.assign(p, l.dirty(p))
	m := *p.mount(req.Session)
	if m.State == Waiting {
		l.note(p, NoteWaits, &m)
	}

	// The reply says that it is mounted; an event would say it twice.
	l.events = append(l.events[:before], slices.DeleteFunc(l.events[before:], func(e Event) bool {
		return e.Session == req.Session && e.Kind == EventMounted
	})...)
	return m, reason.None
}

// checkMount refuses a mount that can never be granted.
func (p *Space) checkMount(req *MountRequest) reason.Reason {
	journaled := 0
	for i := range p.Mounts {
		if p.Mounts[i].Node == req.Node {
			return reason.Mounted
		}
		if !p.Mounts[i].Spectator {
			journaled++
		}
	}
	if req.Journals > 0 && req.Journals < len(p.Journals) {
		return reason.Policy
	}
	if !req.Spectator && journaled >= req.Journals {
		return reason.NoJournal
	}
	return reason.None
}

// AllReplayed is the report of the first mounter that all journals are replayed. It is
// Mounted from now on, and nothing in the lockspace waits for a replay or a drop any
// more. Refused with NotRecovering if the session does not mount as the first.
func (l *Ledger) AllReplayed(lockspace uint32, session uint64) reason.Reason {
	p := l.space(lockspace)
	if p == nil {
		return reason.NotRecovering
	}
	m := p.mount(session)
	if m == nil || m.State != First {
		return reason.NotRecovering
	}

	m.State = Mounted
	m.Since = l.stamp
	l.note(p, NoteReplayed, m)
	l.retained.AllReplayed(lockspace)
	for jid := range p.Journals {
		p.Journals[jid] = Journal{Mounter: p.Journals[jid].Mounter, Since: l.stamp}
	}
	return reason.None
}

// Recovered is the report of the mounter that replays a journal: it is clean, or, with a
// failure, another mounter gets it. Refused with NotRecovering if the session does not
// replay this journal at present.
func (l *Ledger) Recovered(lockspace uint32, session uint64, jid int, failure string) reason.Reason {
	p := l.space(lockspace)
	if p == nil || jid < 0 || jid >= len(p.Journals) || session == 0 || p.Journals[jid].Replayer != session {
		return reason.NotRecovering
	}

	j := &p.Journals[jid]
	if failure == "" {
		l.noteJournal(p, NoteRecovered, jid, "")
		l.retained.JournalReplayed(lockspace, jid)
		*j = Journal{Since: l.stamp}
		return reason.None
	}

	l.noteJournal(p, NoteFailed, jid, clip(failure))
	j.stopReplay(l.stamp)
	j.Error = clip(failure)
	if len(j.Failed) >= MaxFailed {
		j.Failed = slices.Delete(j.Failed, 0, len(j.Failed)-MaxFailed+1)
	}
	j.Failed = append(j.Failed, session)
	return reason.None
}

// Unmount ends a mount cleanly: its journal needs no replay, and the journals that it
// replays go to other mounters. Refused with NotMounted if the session has not asked for a
// mount.
func (l *Ledger) Unmount(lockspace uint32, session uint64) reason.Reason {
	p := l.space(lockspace)
	if p == nil || p.mount(session) == nil {
		return reason.NotMounted
	}
	m := l.remove(p, session)
	l.note(p, NoteUnmounted, &m)
	return reason.None
}

// Abandon ends a mount without an unmount: the journal that it had is dirty, and so are
// those that it was replaying. Each gets a retained entry that waits for the replay and,
// if the node failed, for the condition of the lockspace's policy. It returns the mount,
// false if the session has not asked for one.
func (l *Ledger) Abandon(lockspace uint32, session uint64, policy retained.Policy, failed bool) (Mount, bool) {
	p := l.space(lockspace)
	if p == nil || p.mount(session) == nil {
		return Mount{}, false
	}
	entry := retained.Entry{
		Lockspace: lockspace, Policy: policy, NodeID: p.mount(session).NodeID, Session: session, Until: retained.Journal,
	}
	if failed {
		entry.Until |= policy.OnFailure()
	}

	entry.Replayer = true
	for jid := range p.Journals {
		if p.Journals[jid].Replayer == session {
			entry.JID = jid
			l.retained.Add(entry)
		}
	}

	m := l.remove(p, session)
	if m.JID == NoJID {
		l.note(p, NoteUnmounted, &m)
		return m, true
	}
	entry.JID = m.JID
	entry.Replayer = false
	l.retained.Add(entry)
	l.note(p, NoteDirty, &m)
	return m, true
}

// Distrust is for the end of a time in which the servers may have lost entries. A node that has failed may
// have held locks that are lost, so its journal must be replayed before anything is granted in the
// lockspace.
func (l *Ledger) Distrust() {
	for i := range l.spaces {
		if p := &l.spaces[i]; l.isInUse(p) {
			l.retained.SetLost(p.Lockspace, true)
		}
	}
}

// UnknownMounter is the node of a journal that is dirty because its mount may be lost. No node can have this name.
const UnknownMounter = "(unknown)"

// SuspectFree makes the free journals of all file systems in use dirty, since the mount of a failed node may be lost.
// Replaying a clean journal does no harm. Spectators alone then wait for the next writer; their file systems count only
// if a machine hasFailed, or may have.
func (l *Ledger) SuspectFree(hasFailed bool, policyOf func(lockspace uint32) retained.Policy) {
	for i := range l.spaces {
		p := &l.spaces[i]
		if suspect := p.hasReplayer() || hasFailed && l.isInUse(p); !suspect {
			continue
		}
		for jid, dirty := range l.dirty(p) {
			if p.Journals[jid].Mounter == 0 && !dirty.Is() {
				l.retained.Add(retained.Entry{
					Lockspace: p.Lockspace, Policy: policyOf(p.Lockspace), NodeID: member.NodeID{Node: UnknownMounter, Incarnation: 1},
					Session: math.MaxUint64, JID: jid, Until: retained.Journal,
				})
			}
		}
	}
}

// spectatorLevel is the cluster's level from which lost locks also block a lockspace that has only spectators.
const spectatorLevel = 3

// isInUse reports whether a mount may read the file system before all its journals are replayed.
func (l *Ledger) isInUse(p *Space) bool {
	return p.hasReplayer() || l.level >= spectatorLevel && slices.ContainsFunc(p.Mounts, func(m Mount) bool { return m.State == Mounted })
}

// remove removes a mount, and takes the journals from it that it has or replays.
func (l *Ledger) remove(p *Space, session uint64) Mount {
	i := slices.IndexFunc(p.Mounts, func(m Mount) bool { return m.Session == session })
	m := p.Mounts[i]
	p.Mounts = slices.Delete(p.Mounts, i, i+1)
	if !l.isInUse(p) {
		l.retained.SetLost(p.Lockspace, false) // the next mounter replays all journals before it begins
	}

	for jid := range p.Journals {
		if j := &p.Journals[jid]; j.Replayer == session {
			j.stopReplay(l.stamp)
		}
	}
	if m.JID != NoJID {
		p.Journals[m.JID].Mounter = 0
		p.Journals[m.JID].Since = l.stamp
	}
	return m
}
