package status

import (
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// EntryWaits says what retained locks wait for, for people.
func (m *Model) EntryWaits(s *state.State, number uint32) string {
	entry := s.Retained().Get(number)
	if entry == nil {
		return ""
	}
	n, _ := s.Members().Node(entry.Node)
	lease := s.Locks().Space(entry.Lockspace).Lease
	switch {
	case entry.Until == 0:
		return diagnosis.AwaitsTurn.Of(entry.Node)
	case entry.Until == retained.Hold:
		return diagnosis.Fact{Cause: diagnosis.AwaitsHold, Time: m.cfg.Master.TimeLeft(s, entry.HoldUntil)}.String()
	case entry.Until&retained.Journal != 0:
		p, _ := s.Journals().Space(entry.Lockspace)
		dirty := s.Journals().Dirty(&p)
		why := journalWaits(&p, entry.JID, &dirty[entry.JID])
		return diagnosis.Fact{Cause: diagnosis.AwaitsJournal, Node: entry.Node, Count: uint64(entry.JID), Report: why}.String()
	case (entry.Until&retained.Fence != 0 || n.Fence.Revocable) && lease > 0:
		return diagnosis.LeaseEnd(entry.Node, leaseLeft(m.cfg.Master.Current(), s, &n, state.Lease{Lockspace: entry.Lockspace, Time: lease}))
	case entry.Until&retained.Blocked != 0:
		return blockedText(entry.Node, entry.Until)
	case entry.Until&retained.View != 0:
		return diagnosis.Fact{Cause: diagnosis.AwaitsMembers, Report: strings.Join(viewWaits(s, s.Views().View(entry.Lockspace)), "; ")}.String()
	case isAbsent(&n):
		return whyLeft(entry.Until).Of(entry.Node)
	case entry.Until&retained.Drop != 0:
		return diagnosis.AwaitsDrop.Of(entry.Node)
	}
	return ""
}

// isAbsent reports whether a node has no sessions.
func isAbsent(n *member.Node) bool { return n.State == member.LoggedOut || n.State == member.Fenced }

// whyLeft says what the orphans or the withdrawn locks of an absent node wait for.
func whyLeft(until retained.Condition) diagnosis.Cause {
	if until&retained.Adoption != 0 {
		return diagnosis.AwaitsAdoption
	}
	return diagnosis.AwaitsAbsent
}

// waitForLeft describes the absent nodes with orphans or withdrawn locks. Nothing notices if their machines die.
func (m *Model) waitForLeft() (out []*gulmv1.Wait) {
	m.cfg.Machine.View(func(s *state.State) {
		for _, n := range s.Members().Nodes() {
			for _, until := range []retained.Condition{retained.Adoption, retained.Drop} {
				if isAbsent(&n) && s.RetainedBy(n.Name, until) > 0 {
					out = append(out, diagnosis.Fact{Kind: diagnosis.KindLeftLocks, Cause: whyLeft(until), Node: n.Name, Age: sinceMillis(n.Since)}.Wait())
				}
			}
		}
	})
	return out
}

// blockedText says what must happen before a node that may still write counts as gone.
func blockedText(node string, until retained.Condition) string {
	if until&retained.Boot != 0 {
		return diagnosis.AwaitsBoot.Of(node)
	}
	if until&retained.Operator != 0 {
		return diagnosis.AwaitsOperator.Of(node)
	}
	return names.HeldForFence(node)
}

// journalWaits says what must happen before a journal is clean, "" if nothing.
func journalWaits(p *journal.Space, jid int, dirty *journal.Dirty) string {
	j := &p.Journals[jid]
	switch {
	case j.Mounter != 0 || !dirty.Is():
		return ""
	case dirty.Blocked && dirty.Replayer:
		return blockedText(dirty.By, dirty.Until) + diagnosis.WasReplaying.Of(dirty.By)
	case dirty.Blocked:
		return blockedText(dirty.By, dirty.Until)
	}
	if m, ok := p.Mount(j.Replayer); ok {
		return diagnosis.ReplayedBy.Of(m.Node)
	}
	if i := slices.IndexFunc(p.Mounts, func(m journal.Mount) bool { return m.State == journal.First }); i >= 0 {
		return diagnosis.ReplayedAtMount.Of(p.Mounts[i].Node)
	}
	if len(j.Failed) > 0 {
		return diagnosis.Fact{Cause: diagnosis.ReplayFailed, Report: j.Error}.String()
	}
	return diagnosis.Fact{Cause: diagnosis.NoMount}.String()
}

// mountWaits says what a mount waits for, "" if nothing.
func mountWaits(p *journal.Space, m *journal.Mount, dirty []journal.Dirty) string {
	if m.State != journal.Waiting {
		return ""
	}
	if i := slices.IndexFunc(p.Mounts, func(m journal.Mount) bool { return m.State == journal.First }); i >= 0 {
		return diagnosis.FirstMounter.Of(p.Mounts[i].Node)
	}
	for jid := range p.Journals {
		if text := journalWaits(p, jid, &dirty[jid]); text != "" {
			return diagnosis.Fact{Cause: diagnosis.DirtyJournal, Count: uint64(jid), Report: text}.String()
		}
	}
	if m.Spectator {
		return diagnosis.NoFirstMounter.Of(m.Node)
	}
	return diagnosis.NoFreeJournal.Of(m.Node)
}
