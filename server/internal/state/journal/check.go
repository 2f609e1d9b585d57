package journal

import (
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/retained"
)

// Restore replaces everything, as read from a snapshot, and takes the slice over. The
// retained entries must be restored before. The error says what is impossible.
func (l *Ledger) Restore(spaces []Space) error {
	*l = Ledger{retained: l.retained, spaces: spaces}
	return l.Check()
}

// Check returns the first inconsistency, nil if there is none.
func (l *Ledger) Check() error {
	for i := range l.spaces {
		if p := &l.spaces[i]; p.Lockspace == 0 || i > 0 && l.spaces[i-1].Lockspace >= p.Lockspace {
			return fmt.Errorf("journals: lockspace %d is out of order", p.Lockspace)
		}
	}
	for i := range l.retained.All() {
		e := &l.retained.All()[i]
		if e.Until&retained.Journal == 0 {
			continue
		}
		if p := l.space(e.Lockspace); p == nil || e.JID >= len(p.Journals) {
			return fmt.Errorf("retained entry %d waits for journal %d of lockspace %d, which does not exist", e.Number, e.JID, e.Lockspace)
		}
	}

	for i := range l.spaces {
		if err := l.checkSpace(&l.spaces[i]); err != nil {
			return fmt.Errorf("journals of lockspace %d: %w", l.spaces[i].Lockspace, err)
		}
	}
	return nil
}

func (l *Ledger) checkSpace(p *Space) error {
	if len(p.Journals) > MaxJournals {
		return fmt.Errorf("%d journals, at most %d", len(p.Journals), MaxJournals)
	}

	first, working := 0, 0
	for i := range p.Mounts {
		m := &p.Mounts[i]
		if err := p.checkMountRecord(i); err != nil {
			return fmt.Errorf("mount of session %d: %w", m.Session, err)
		}
		if m.State == First {
			first++
		}
		if m.canReplay() {
			working++
		}
	}
	if first > 1 || first > 0 && working > 0 {
		return fmt.Errorf("%d first mounters beside %d that work", first, working)
	}

	dirty := l.dirty(p)
	for jid := range p.Journals {
		if err := p.checkJournal(jid, dirty[jid].Is()); err != nil {
			return fmt.Errorf("journal %d: %w", jid, err)
		}
	}
	if l.retained.Frozen {
		return nil
	}
	return l.checkAssigned(p)
}

func (p *Space) checkMountRecord(i int) error {
	m := &p.Mounts[i]
	switch {
	case m.Session == 0 || m.Node == "" || m.Incarnation == 0 || m.State > Mounted:
		return fmt.Errorf("it is not filled in: %+v", *m)
	case m.JID < NoJID || m.JID >= len(p.Journals):
		return fmt.Errorf("it has journal %d of %d", m.JID, len(p.Journals))
	case (m.JID == NoJID) != (m.Spectator || m.State == Waiting):
		return fmt.Errorf("it has journal %d in state %d", m.JID, m.State)
	case m.Spectator && m.State == First:
		return fmt.Errorf("a spectator mounts first")
	case m.JID != NoJID && p.Journals[m.JID].Mounter != m.Session:
		return fmt.Errorf("journal %d belongs to session %d", m.JID, p.Journals[m.JID].Mounter)
	}
	if slices.ContainsFunc(p.Mounts[:i], func(o Mount) bool { return o.Node == m.Node || o.Session == m.Session }) {
		return fmt.Errorf("node %s mounts twice", m.Node)
	}
	return nil
}

func (p *Space) checkJournal(jid int, dirty bool) error {
	j := &p.Journals[jid]
	if j.Mounter != 0 {
		m := p.mount(j.Mounter)
		if m == nil || m.JID != jid {
			return fmt.Errorf("its mounter, session %d, does not have it mounted", j.Mounter)
		}
		if dirty && m.State != First {
			return fmt.Errorf("it is dirty and mounted by session %d, which is not the first mounter", j.Mounter)
		}
	}

	switch {
	case !dirty && (j.Replayer != 0 || j.Attempts != 0 || len(j.Failed) > 0 || j.Error != ""):
		return fmt.Errorf("it is clean and has replays")
	case len(j.Failed) > MaxFailed || len(j.Error) > MaxText:
		return fmt.Errorf("%d failed replays and an error of %d bytes are too much", len(j.Failed), len(j.Error))
	case (j.Replayer == 0) != (j.Changed == 0):
		return fmt.Errorf("replayer %d was told at index %d", j.Replayer, j.Changed)
	case j.Replayer == 0:
		return nil
	}

	m := p.mount(j.Replayer)
	if m == nil || !m.canReplay() || j.Mounter != 0 || slices.Contains(j.Failed, j.Replayer) {
		return fmt.Errorf("session %d cannot replay it", j.Replayer)
	}
	return nil
}

// checkAssigned checks that no mount and no replay could begin that has not.
func (l *Ledger) checkAssigned(p *Space) error {
	one := Ledger{spaces: []Space{*p}}
	c := one.Clone(l.retained)
	c.assign(&c.spaces[0], c.dirty(&c.spaces[0]))
	if len(c.events) > 0 || !slices.Equal(c.spaces[0].Mounts, p.Mounts) {
		return fmt.Errorf("a mount or a replay could begin and did not: %+v", c.events)
	}
	return nil
}
