package rpc

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lock_gulmd/proto/escape"
	"lock_gulmd/server/journal"
	"lock_gulmd/server/retained"
	"lock_gulmd/server/state"
)

// nodeNames returns the name of the node of each session that is logged in or left retained
// locks.
func nodeNames(s *state.State) map[uint64]string {
	names := map[uint64]string{}
	for i := range s.Retained().All() {
		e := &s.Retained().All()[i]
		names[e.Session] = e.Node
	}
	for _, x := range s.Members().Sessions() {
		names[x.Number] = x.Node
	}
	return names
}

// nodesIn is nodeNames, as they are now, for the sessions that some replies name.
func (e *Edge) nodesIn(replies []state.Reply) map[uint64]string {
	names := map[uint64]string{}
	for i := range replies {
		for _, h := range replies[i].Holders {
			names[uint64(h.Session)] = ""
		}
		for _, c := range replies[i].Conflicts {
			names[c.Owner.Session] = ""
		}
	}
	e.cfg.Machine.View(func(s *state.State) {
		ended := 0
		for number := range names {
			x, known := s.Members().Session(number)
			if names[number] = x.Node; !known {
				ended++
			}
		}
		for all := s.Retained().All(); ended > 0 && len(all) > 0; all = all[1:] {
			if name, wanted := names[all[0].Session]; wanted && name == "" {
				names[all[0].Session], ended = all[0].Node, ended-1
			}
		}
	})
	return names
}

// heldFor is entryWaits, once for all locks of an entry.
func (w *lockLister) heldFor(entry uint32) string {
	text, known := w.waits[entry]
	if !known && entry != 0 {
		text = w.edge.entryWaits(w.state, entry)
		w.waits[entry] = text
	}
	return text
}

// entryWaits says what retained locks wait for, for people.
func (e *Edge) entryWaits(s *state.State, number uint32) string {
	entry := s.Retained().Get(number)
	if entry == nil {
		return ""
	}
	n, _ := s.Members().Node(entry.Node)
	lease := s.Locks().Space(entry.Lockspace).Lease
	switch {
	case entry.Until == 0:
		return "its turn, since many locks are being released"
	case isHold(entry):
		return fmt.Sprintf("the minimum hold of a finished job, %v left", e.cfg.Master.HoldLeft(s, entry.HoldUntil).Round(time.Second))
	case entry.Until&retained.Journal != 0:
		p, _ := s.Journals().Space(entry.Lockspace)
		dirty := s.Journals().Dirty(&p)
		return fmt.Sprintf("journal %d of node %s: %s", entry.JID, entry.Node, journalWaits(&p, entry.JID, &dirty[entry.JID]))
	case entry.Until&retained.Fence != 0 && lease > 0:
		return leaseText(entry.Node, e.leaseLeft(s, &n, state.Lease{Lockspace: entry.Lockspace, Time: lease}))
	case entry.Until&retained.Blocked != 0:
		return blockedText(entry.Node, entry.Until)
	case entry.Until&retained.View != 0:
		return "all members of the lockspace to stop: " + strings.Join(viewWaits(s, s.Views().View(entry.Lockspace)), "; ")
	case entry.Until&retained.Drop != 0:
		return "replay or drop of what node " + entry.Node + " gave up"
	}
	return ""
}

// blockedText says what must happen before a node that may still write counts as gone.
func blockedText(node string, until retained.Condition) string {
	if until&retained.Boot != 0 {
		return fmt.Sprintf("boot of the machine of node %s, which shut down with applications that relied on their locks (if it is permanently off: gulm_tool ack %s)", node, escape.Operands(node))
	}
	if until&retained.Operator != 0 {
		return fmt.Sprintf("acknowledgement of node %s by an operator (gulm_tool ack %s)", node, escape.Operands(node))
	}
	return "fence of node " + node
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
