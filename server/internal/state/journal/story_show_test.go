package journal

import (
	"fmt"
	"strings"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

func mounted(name string, jid int, first bool) string {
	switch {
	case first:
		return fmt.Sprintf("%s: mounted first, with journal %d", name, jid)
	case jid == NoJID:
		return name + ": mounted without a journal"
	}
	return fmt.Sprintf("%s: mounted with journal %d", name, jid)
}

func (p *player) event(e Event) string {
	name := p.processes[e.Session-1].name
	if e.Kind == EventMounted {
		return mounted(name, e.JID, e.First) + p.in(e.Lockspace)
	}
	return fmt.Sprintf("%s: replay journal %d, left by %s%s", name, e.JID, nodeIDText(e.Left), p.in(e.Lockspace))
}

// in names a lockspace that is not the present one.
func (p *player) in(lockspace uint32) string {
	if name := p.spaces[lockspace-1]; name != p.space {
		return " in " + name
	}
	return ""
}

// owner names the process and the incarnation that an entry is of.
func (p *player) owner(e *retained.Entry) string {
	return fmt.Sprintf("%s/%d", p.processes[e.Session-1].name, e.Incarnation)
}

// show lists journals, mounts, and the retained locks that wait for no journal.
func (p *player) show() []string {
	var out []string
	for i, name := range p.spaces {
		var lines []string
		if space, known := p.ledger.Space(uint32(i + 1)); known {
			lines = p.showSpace(&space)
		}
		for _, e := range p.entries.All() {
			if int(e.Lockspace) == i+1 && e.Until&retained.Journal == 0 {
				lines = append(lines, fmt.Sprintf("  locks of %s: wait for %s", p.owner(&e), conditions(e.Until)))
			}
		}
		if len(lines) > 0 {
			out = append(append(out, name+":"), lines...)
		}
	}
	if len(out) == 0 {
		return []string{"no journals"}
	}
	return out
}

func (p *player) showSpace(space *Space) []string {
	var out []string
	for jid, dirty := range p.ledger.Dirty(space) {
		out = append(out, fmt.Sprintf("  journal %d: %s", jid, p.journal(&space.Journals[jid], &dirty)))
	}
	for i := range space.Mounts {
		m := &space.Mounts[i]
		text := []string{"waits", "first mounter", "mounted"}[m.State]
		if m.Spectator {
			text += ", spectator"
		}
		out = append(out, fmt.Sprintf("  %s: %s", p.processes[m.Session-1].name, text))
	}
	return out
}

func (p *player) journal(j *Journal, dirty *Dirty) string {
	var parts []string
	if j.Mounter != 0 {
		parts = append(parts, "mounted by "+p.processes[j.Mounter-1].name)
	}
	if dirty.Is() {
		parts = append(parts, fmt.Sprintf("dirty, left by %s", nodeIDText(dirty.Left)))
	}
	if dirty.Blocked {
		role := "mounter"
		if dirty.Replayer {
			role = "replayer"
		}
		parts = append(parts, fmt.Sprintf("waits for %s of its %s %s", conditions(dirty.Until), role, dirty.By))
	}
	if j.Replayer != 0 {
		parts = append(parts, fmt.Sprintf("replayed by %s, attempt %d", p.processes[j.Replayer-1].name, j.Attempts))
	}
	if len(j.Failed) > 0 {
		names := make([]string, len(j.Failed))
		for i, session := range j.Failed {
			names[i] = p.processes[session-1].name
		}
		parts = append(parts, fmt.Sprintf("%s failed: %s", strings.Join(names, ", "), j.Error))
	}
	if len(parts) == 0 {
		return "clean"
	}
	return strings.Join(parts, "; ")
}

// conditions names what an entry waits for.
func conditions(until retained.Condition) string {
	var names []string
	for i, name := range []string{"fence", "acknowledgement", "replay", "drop", "adoption"} {
		if until&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " and ")
}

func nodeIDText(l member.NodeID) string { return fmt.Sprintf("%s/%d", l.Node, l.Incarnation) }
