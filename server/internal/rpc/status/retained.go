package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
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
		return "its turn, since many locks are being released"
	case entry.Until == retained.Hold:
		return fmt.Sprintf("the minimum hold of a finished job, %v left", m.cfg.Master.TimeLeft(s, entry.HoldUntil).Round(time.Second))
	case entry.Until&retained.Journal != 0:
		p, _ := s.Journals().Space(entry.Lockspace)
		dirty := s.Journals().Dirty(&p)
		return fmt.Sprintf("journal %d of node %s: %s", entry.JID, entry.Node, journalWaits(&p, entry.JID, &dirty[entry.JID]))
	case (entry.Until&retained.Fence != 0 || n.Fence.Revocable) && lease > 0:
		return leaseText(entry.Node, leaseLeft(m.cfg.Master.Current(), s, &n, state.Lease{Lockspace: entry.Lockspace, Time: lease}))
	case entry.Until&retained.Blocked != 0:
		return blockedText(entry.Node, entry.Until)
	case entry.Until&retained.View != 0:
		return "all members of the lockspace to stop: " + strings.Join(viewWaits(s, s.Views().View(entry.Lockspace)), "; ")
	case isAbsent(&n):
		return leftText(entry.Node, entry.Until)
	case entry.Until&retained.Drop != 0:
		return "replay or drop of what node " + entry.Node + " gave up"
	}
	return ""
}

// isAbsent reports whether a node has no sessions.
func isAbsent(n *member.Node) bool { return n.State == member.LoggedOut || n.State == member.Fenced }

// leftText says what the orphans or the withdrawn locks of an absent node wait for.
func leftText(node string, until retained.Condition) string {
	content := "replay or drop of what node " + node + " gave up"
	if until&retained.Adoption != 0 {
		content = "return of node " + node + ", which has logged out and left locks"
	}
	return fmt.Sprintf("%s (if it is permanently off: gulm_tool ack %s)", content, text.Operands(node))
}

// waitForLeft describes the absent nodes with orphans or withdrawn locks. Nothing notices if their machines die.
func (m *Model) waitForLeft() (out []*gulmv1.Wait) {
	m.cfg.Machine.View(func(s *state.State) {
		for _, n := range s.Members().Nodes() {
			for _, until := range []retained.Condition{retained.Adoption, retained.Drop} {
				if isAbsent(&n) && s.RetainedBy(n.Name, until) > 0 {
					out = append(out, nodeWait(diagnosis.KindLeftLocks, n.Name, leftText(n.Name, until), sinceMillis(n.Since)))
				}
			}
		}
	})
	return out
}

// blockedText says what must happen before a node that may still write counts as gone.
func blockedText(node string, until retained.Condition) string {
	if until&retained.Boot != 0 {
		return fmt.Sprintf("boot of the machine of node %s, which shut down with applications that relied on their locks (if it is permanently off: gulm_tool ack %s)", node, text.Operands(node))
	}
	if until&retained.Operator != 0 {
		return fmt.Sprintf("acknowledgement of node %s by an operator (gulm_tool ack %s)", node, text.Operands(node))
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
		return blockedText(dirty.By, dirty.Until) + ", which was replaying it"
	case dirty.Blocked:
		return blockedText(dirty.By, dirty.Until)
	}
	if m, ok := p.Mount(j.Replayer); ok {
		return "recovery by node " + m.Node
	}
	if i := slices.IndexFunc(p.Mounts, func(m journal.Mount) bool { return m.State == journal.First }); i >= 0 {
		return "first mounter, node " + p.Mounts[i].Node
	}
	if len(j.Failed) > 0 {
		return "another node to mount: all mounted nodes failed to replay it: " + j.Error
	}
	return "a node to mount"
}

// mountWaits says what a mount waits for, "" if nothing.
func mountWaits(p *journal.Space, m *journal.Mount, dirty []journal.Dirty) string {
	if m.State != journal.Waiting {
		return ""
	}
	if i := slices.IndexFunc(p.Mounts, func(m journal.Mount) bool { return m.State == journal.First }); i >= 0 {
		return fmt.Sprintf("node %s, the first mounter, to replay all journals", p.Mounts[i].Node)
	}
	for jid := range p.Journals {
		if text := journalWaits(p, jid, &dirty[jid]); text != "" {
			return fmt.Sprintf("journal %d: %s", jid, text)
		}
	}
	if m.Spectator {
		return "a first mounter"
	}
	return "a journal"
}
