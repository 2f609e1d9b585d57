package journal

import (
	"slices"

	"lock_gulmd/server/internal/state/retained"
)

// Assign hands out what can be had now, in all lockspaces: journals to mounts that wait,
// in their order, and then dirty journals to mounters that replay them. It forgets
// lockspaces that have neither a mount nor a dirty journal. While the retained entries are frozen
// it hands out nothing.
func (l *Ledger) Assign() {
	for i := 0; i < len(l.spaces) && !l.retained.Frozen; i++ {
		l.assign(&l.spaces[i], l.dirty(&l.spaces[i]))
	}
	l.spaces = slices.DeleteFunc(l.spaces, func(p Space) bool {
		return len(p.Mounts) == 0 && !slices.ContainsFunc(l.dirty(&p), func(d Dirty) bool { return d.Is() })
	})
	if len(l.spaces) == 0 {
		l.spaces = nil // as in a ledger from a snapshot
	}
}

// dirty returns what the retained entries say of each journal of a lockspace.
func (l *Ledger) dirty(p *Space) []Dirty {
	all := make([]Dirty, len(p.Journals))
	for _, number := range l.retained.WithJournal() {
		e := l.retained.Get(number)
		if e.Lockspace != p.Lockspace || e.Until&retained.Journal == 0 {
			continue
		}

		d := &all[e.JID]
		if !e.Replayer || !d.Is() {
			d.Left = e.NodeID
		}
		if e.Until&retained.Blocked != 0 {
			d.Blocked = true
			d.By = e.Node
			d.Until = e.Until & retained.Blocked
			d.Replayer = e.Replayer
		}
	}
	return all
}

func (l *Ledger) assign(p *Space, dirty []Dirty) {
	if l.retained.IsBarred(p.Lockspace) {
		return
	}
	for i := range p.Mounts {
		if m := &p.Mounts[i]; m.State == Waiting {
			l.assignMount(p, m, dirty)
		}
	}
	for jid := range p.Journals {
		l.assignReplay(p, jid, &dirty[jid])
	}
}

// assignMount lets a waiting mount begin, if it may.
func (l *Ledger) assignMount(p *Space, m *Mount, dirty []Dirty) {
	state, jid := Mounted, NoJID
	switch works := p.hasReplayer(); {
	case works && m.Spectator:

	case works:
		if l.leftBy(p.Lockspace, func(e *retained.Entry) bool { return e.NodeID == m.NodeID }) != NoJID {
			return // it withdrew: another node replays its journal first
		}
		if jid = p.freeJournal(dirty); jid == NoJID {
			return
		}

	case m.Spectator || !p.allReplayable(dirty):
		return

	default:
		state, jid = First, l.journalForFirst(p, m, dirty)
	}

	m.State = state
	m.JID = jid
	m.Changed = l.index
	m.Since = l.stamp
	if jid != NoJID {
		p.Journals[jid].Mounter = m.Session
		p.Journals[jid].Since = l.stamp
	}
	l.events = append(l.events, p.mountedEvent(m))
	if state == First {
		l.note(p, NoteFirst, m)
	} else {
		l.note(p, NoteMounted, m)
	}
}

// freeJournal returns the first journal that is clean and not mounted, NoJID if there is none.
func (p *Space) freeJournal(dirty []Dirty) int {
	for jid := range p.Journals {
		if p.Journals[jid].Mounter == 0 && !dirty[jid].Is() {
			return jid
		}
	}
	return NoJID
}

// allReplayable reports whether one mounter may replay all journals: no node that may
// still write uses any of them.
func (p *Space) allReplayable(dirty []Dirty) bool {
	for jid := range p.Journals {
		if p.Journals[jid].Mounter != 0 || dirty[jid].Blocked {
			return false
		}
	}
	return true
}

// journalForFirst returns the journal of a first mounter: the one that it left dirty
// itself, or its node in an earlier incarnation, or a clean one, or any.
func (l *Ledger) journalForFirst(p *Space, m *Mount, dirty []Dirty) int {
	if jid := l.leftBy(p.Lockspace, func(e *retained.Entry) bool { return e.NodeID == m.NodeID }); jid != NoJID {
		return jid
	}
	if jid := l.leftBy(p.Lockspace, func(e *retained.Entry) bool { return e.Node == m.Node }); jid != NoJID {
		return jid
	}
	return max(p.freeJournal(dirty), 0)
}

// leftBy returns the first journal in a lockspace that is dirty because of an entry that
// matches, NoJID if there is none.
func (l *Ledger) leftBy(lockspace uint32, match func(*retained.Entry) bool) int {
	found := NoJID
	for _, number := range l.retained.WithJournal() {
		e := l.retained.Get(number)
		if e.Lockspace != lockspace || e.Until&retained.Journal == 0 || e.Replayer || !match(e) {
			continue
		}
		if found == NoJID || e.JID < found {
			found = e.JID
		}
	}
	return found
}

// assignReplay hands a dirty journal to a mounter, if it may be replayed and is not
// already.
func (l *Ledger) assignReplay(p *Space, jid int, dirty *Dirty) {
	j := &p.Journals[jid]
	if !dirty.Is() || dirty.Blocked || j.Mounter != 0 || j.Replayer != 0 {
		return
	}

	var best *Mount
	fewest := 0
	for i := range p.Mounts {
		m := &p.Mounts[i]
		if !m.canReplay() || slices.Contains(j.Failed, m.Session) {
			continue
		}
		if n := p.replays(m.Session); best == nil || n < fewest {
			best, fewest = m, n
		}
	}
	if best == nil {
		return
	}

	j.Replayer = best.Session
	j.Changed = l.index
	j.Since = l.stamp
	j.Attempts++
	l.events = append(l.events, p.recoverEvent(jid, dirty))
	l.noteJournal(p, NoteRecovery, jid, "")
}

// mountedEvent is the event that tells a session of its mount.
func (p *Space) mountedEvent(m *Mount) Event {
	return Event{Session: m.Session, Kind: EventMounted, Lockspace: p.Lockspace, JID: m.JID, First: m.State == First}
}

// recoverEvent is the event that tells a session to replay a journal.
func (p *Space) recoverEvent(jid int, dirty *Dirty) Event {
	return Event{Session: p.Journals[jid].Replayer, Kind: EventRecover, Lockspace: p.Lockspace, JID: jid, Left: dirty.Left}
}
