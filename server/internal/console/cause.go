package console

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// cause returns what has to change before the queue of a place moves: its most urgent holder.
func (s *scene) cause(p *place) Cause {
	var retained *diagnosis.Blocker
	var active []*diagnosis.Blocker
	for _, h := range p.holders {
		switch {
		case isRetained(h) && !h.Lock.GetHold():
			retained = h
		case len(h.Next) == 0:
			active = append(active, h)
		}
	}
	switch {
	case retained != nil:
		node := holder(retained)
		why := s.retainedBy(node)
		if why.kind == "" {
			heldFor := retained.Lock.GetHeldFor() + retained.Range.GetHeldFor()
			return Cause{Kind: "other", Node: node, Title: "Left by " + node, Note: heldFor, urgency: 2}
		}
		return Cause{Kind: why.kind, Node: node, Title: why.title, Note: why.note, SinceMs: why.since, urgency: why.urgency}
	case len(active) > 0:
		return s.heldBy(active, slices.ContainsFunc(p.queue, func(x *diagnosis.WaitingRequest) bool { return x.More }))
	}
	return Cause{Kind: "other", Title: "No conflicting lock", Note: "the request waits for the lock servers"}
}

// heldBy returns the cause for holders that wait for nothing: one that does not run, or else all. more says that the list may
// lack some.
func (s *scene) heldBy(holders []*diagnosis.Blocker, more bool) Cause {
	var nodes, processes []string
	for _, h := range holders {
		node, session := holder(h), s.sessions[h.ByLock.GetSession()+h.ByRange.GetSession()]
		if how := s.whyIdle(node, session, h.Lock.GetHold()); how != "" {
			return Cause{Kind: "holder", Node: node, Title: node + " holds it " + how, Note: process(session), holding: how, urgency: 1}
		}
		nodes, processes = append(nodes, node), append(processes, process(session))
	}
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)
	c := Cause{Kind: "holder", Node: nodes[0], Title: nodes[0] + " holds it and runs", Note: few(slices.Compact(processes)), holding: "and runs"}
	if len(nodes) > 1 {
		c.Title, c.holding = few(nodes)+" hold it and run", "with "+few(nodes[1:])
	}
	if more && len(holders) >= listedBlockers {
		c.Title = "At least " + c.Title
	}
	return c
}

// listedBlockers is how many blockers of one request the lock servers list.
const listedBlockers = 8

// whyIdle says why a session that may be doing no work still has its lock, in words that follow "holds it". It is empty if
// the session runs. serversHold is set if it has ended, and the servers keep its minimum hold.
func (s *scene) whyIdle(node string, x *gulmv1.Session, serversHold bool) string {
	switch {
	case diagnosis.IsSilent(s.nodes[node]) && !serversHold:
		return "and is silent"
	case serversHold || x.GetKeepers().GetHoldUntilMs() != 0:
		return "for a finished job's minimum hold"
	case x.GetKeepers().GetCount() > 0:
		return "for a job's remaining processes"
	case x.GetStopped():
		return "and is stopped"
	}
	return ""
}

// causeID returns Cause.ID. Places whose causes have the same one are drawn together.
func causeID(c *Cause) string {
	if c.Kind == "failed" || c.Kind == "replay" { // the note tells the progress
		return c.Kind + " " + c.Node
	}
	return hex.EncodeToString([]byte(c.Title + c.Note))
}

func holder(b *diagnosis.Blocker) string { return b.ByLock.GetNode() + b.ByRange.GetNode() }

// failure says why the locks of a failed node are retained.
type failure struct {
	kind, title, note string
	since             int64
	urgency           int
}

// retainedBy returns what the locks of a failed node wait for, nothing for other nodes.
func (s *scene) retainedBy(node string) failure {
	n := s.nodes[node]
	if n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED && !n.GetNoAgents() {
		f := failure{kind: "failed", title: node + " failed, not fenced", note: "awaits its fence", since: n.GetFence().GetWantedMs(), urgency: 4}
		f.note = cmp.Or(fenceRound(n.GetFence()), f.note)
		return f
	}
	for _, space := range s.best.GetDirtyJournals() {
		i := slices.IndexFunc(space.GetJournals(), func(j *gulmv1.JournalInfo) bool { return j.GetNode() == node })
		if i < 0 {
			continue
		}
		j := space.GetJournals()[i]
		f := failure{kind: "replay", title: "Journal of " + node, note: "waits for " + j.GetWaitsFor(), since: s.now - j.GetAgeMs(), urgency: 3}
		if j.GetRecoverer() != "" {
			f.note = j.GetRecoverer() + " replays it"
		}
		return f
	}
	if n.GetAwaitsOperator() || n.GetAwaitsBoot() > 0 {
		return failure{kind: "operator", title: node + " failed", note: "an operator must confirm it", since: n.GetFence().GetWantedMs(), urgency: 4}
	}
	if n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED {
		return failure{kind: "other", title: node + " failed", note: "waits for its lease to end", since: n.GetFence().GetWantedMs(), urgency: 3}
	}
	return failure{}
}

// fenceRound names the round of a pending fence as gulm_tool does, "" before the first one has failed.
func fenceRound(f *gulmv1.Fence) string {
	if f.GetRounds() < 2 {
		return ""
	}
	return fmt.Sprintf("fence round %d", f.GetRounds())
}

// behind returns how many requests wait for the locks of a failed node, also behind others.
func (w *Waits) behind(node string) (n int) {
	for _, c := range w.Causes {
		if c.Node == node && c.Kind != "holder" {
			n += c.Blocked
		}
	}
	return n
}

// addWaiting adds the number of requests that wait to the effect of a problem.
func addWaiting(effect string, requests int) string {
	switch requests {
	case 0:
		return effect
	case 1:
		return strings.TrimSpace(effect + " 1 request waits for its locks.")
	}
	return strings.TrimSpace(fmt.Sprintf("%s %d requests wait for its locks, directly or behind others.", effect, requests))
}
