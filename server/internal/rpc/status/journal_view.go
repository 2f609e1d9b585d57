package status

import (
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
)

// JournalSpaces are all lockspaces with journals.
func (m *Model) JournalSpaces() []*gulmv1.JournalSpace {
	var out []*gulmv1.JournalSpace
	now := time.Now().UnixMilli()
	m.cfg.Machine.View(func(s *state.State) {
		for i := range s.Journals().Spaces() {
			p := &s.Journals().Spaces()[i]
			dirty := s.Journals().Dirty(p)
			lockspace := s.Locks().Space(p.Lockspace)
			sp := &gulmv1.JournalSpace{
				Lockspace: text.Valid(lockspace.Name), Policy: gulmv1.Policy(lockspace.Policy),
			}
			for jid := range p.Journals {
				sp.Journals = append(sp.Journals, journalToWire(p, jid, &dirty[jid], now))
			}
			for k := range p.Mounts {
				x := &p.Mounts[k]
				sp.Mounts = append(sp.Mounts, &gulmv1.MountInfo{
					Node: x.Node, Incarnation: x.Incarnation, Session: x.Session, Spectator: x.Spectator, State: gulmv1.MountState(x.State),
					Jid: int32(x.JID), AgeMs: max(0, now-x.Since), WaitsFor: mountWaits(p, x, dirty),
				})
			}
			out = append(out, sp)
		}
	})
	return out
}

func journalToWire(p *journal.Space, jid int, dirty *journal.Dirty, now int64) *gulmv1.JournalInfo {
	j := &p.Journals[jid]
	out := &gulmv1.JournalInfo{
		Jid: uint32(jid), AgeMs: max(0, now-j.Since), Begun: j.Attempts, Error: j.Error, WaitsFor: journalWaits(p, jid, dirty),
	}
	if m, ok := p.Mount(j.Mounter); ok {
		out.State = gulmv1.JournalState_JOURNAL_STATE_MOUNTED
		out.Node = m.Node
		out.Incarnation = m.Incarnation
		return out
	}
	if !dirty.Is() {
		return out
	}

	out.State = gulmv1.JournalState_JOURNAL_STATE_DIRTY
	out.Node = dirty.Left.Node
	out.Incarnation = dirty.Left.Incarnation
	if m, ok := p.Mount(j.Replayer); ok {
		out.State = gulmv1.JournalState_JOURNAL_STATE_RECOVERING
		out.Recoverer = m.Node
	}
	return out
}

// dirtyJournals returns the dirty journals of the lockspaces that have any.
func dirtyJournals(all []*gulmv1.JournalSpace) (out []*gulmv1.JournalSpace) {
	for _, sp := range all {
		dirty := &gulmv1.JournalSpace{Lockspace: sp.GetLockspace(), Policy: sp.GetPolicy()}
		for _, j := range sp.GetJournals() {
			if diagnosis.IsDirty(j) {
				dirty.Journals = append(dirty.Journals, j)
			}
		}
		if len(dirty.GetJournals()) > 0 {
			out = append(out, dirty)
		}
	}
	return out
}
