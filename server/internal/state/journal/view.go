package journal

import (
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// Space returns a lockspace with its journals and mounts, for reading only, and false if it
// has none.
func (l *Ledger) Space(lockspace uint32) (Space, bool) {
	if p := l.space(lockspace); p != nil {
		return *p, true
	}
	return Space{}, false
}

// Spaces returns all lockspaces with journals by number, for reading only.
func (l *Ledger) Spaces() []Space { return l.spaces }

// Dirty returns, for each journal of a lockspace, who left it dirty and what blocks its
// replay.
func (l *Ledger) Dirty(p *Space) []Dirty { return l.dirty(p) }

// Copy returns all lockspaces with journals by number; the caller owns the result.
func (l *Ledger) Copy() []Space {
	spaces := copied(l.spaces)
	for i := range spaces {
		p := &spaces[i]
		p.Mounts = copied(p.Mounts)
		p.Journals = copied(p.Journals)
		for jid := range p.Journals {
			p.Journals[jid].Failed = copied(p.Journals[jid].Failed)
		}
	}
	return spaces
}

// MountIn is one mount with its lockspace.
type MountIn struct {
	Lockspace uint32
	Mount
}

// Mounts returns the mounts that match, by lockspace.
func (l *Ledger) Mounts(match func(*Mount) bool) []MountIn {
	var found []MountIn
	for i := range l.spaces {
		p := &l.spaces[i]
		for k := range p.Mounts {
			if match(&p.Mounts[k]) {
				found = append(found, MountIn{p.Lockspace, p.Mounts[k]})
			}
		}
	}
	return found
}

// JournalOf returns the journal that an incarnation of a node has mounted in a lockspace,
// or left dirty there, NoJID if it has none. What all its sessions hold there is released
// after the replay of that journal.
func (l *Ledger) JournalOf(lockspace uint32, id member.NodeID) int {
	p := l.space(lockspace)
	if p == nil {
		return NoJID
	}
	for i := range p.Mounts {
		if m := &p.Mounts[i]; m.NodeID == id && m.JID != NoJID {
			return m.JID
		}
	}
	return l.leftBy(lockspace, func(e *retained.Entry) bool { return e.NodeID == id })
}

// MayRecover reports whether a session's requests may pass retained locks in a lockspace:
// it mounts first and replays all journals, or it replays one, or there are no journals.
func (l *Ledger) MayRecover(lockspace uint32, session uint64) bool {
	p := l.space(lockspace)
	if p == nil {
		return true
	}
	m := p.mount(session)
	return m != nil && (m.State == First || p.replays(session) > 0)
}

// Changed appends to events what a session must be told that has seen everything up to log
// index `seen`.
func (l *Ledger) Changed(session, seen uint64, events []Event) []Event {
	for i := range l.spaces {
		p := &l.spaces[i]
		m := p.mount(session)
		if m == nil {
			continue
		}

		if m.State != Waiting && m.Changed > seen {
			events = append(events, p.mountedEvent(m))
		}
		for jid, dirty := range l.dirty(p) {
			if j := &p.Journals[jid]; j.Replayer == session && j.Changed > seen {
				events = append(events, p.recoverEvent(jid, &dirty))
			}
		}
	}
	return events
}
