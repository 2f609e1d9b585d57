package console

import (
	"fmt"
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// cause returns what has to change before the queue of a place moves: its most urgent holder.
func (s *scene) cause(p *place) Cause {
	var retained, runs *diagnosis.Blocker
	for _, h := range p.holders {
		switch {
		case isRetained(h):
			retained = h
		case len(h.Next) == 0 && runs == nil:
			runs = h
		}
	}
	switch {
	case retained != nil:
		node := holder(retained)
		why := s.retainedBy(node)
		if why.kind == "" || retained.Lock.GetHold() {
			heldFor := retained.Lock.GetHeldFor() + retained.Range.GetHeldFor()
			return Cause{Kind: "other", Node: node, Title: "Left by " + node, Note: heldFor, urgency: 2}
		}
		return Cause{Kind: why.kind, Node: node, Title: why.title, Note: why.note, SinceMs: why.since, urgency: why.urgency}
	case runs != nil:
		node, session := holder(runs), s.sessions[runs.ByLock.GetSession()+runs.ByRange.GetSession()]
		how := holding(session)
		return Cause{Kind: "holder", Node: node, Title: node + " holds it " + how, Note: session.GetProcess(), holding: how}
	}
	return Cause{Kind: "other", Title: "No conflicting lock", Note: "the request waits for the lock servers"}
}

// holding says why a session that waits for nothing still has its lock, in words that follow "holds it".
func holding(x *gulmv1.Session) string {
	switch {
	case x.GetKeepers().GetHoldUntilMs() != 0:
		return "for a finished job's minimum hold"
	case x.GetKeepers().GetCount() > 0:
		return "for a job's remaining processes"
	case x.GetStopped():
		return "and is stopped"
	}
	return "and runs"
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
		if rounds := n.GetFence().GetRounds(); rounds > 1 {
			f.note = fmt.Sprintf("%d tries", rounds)
		}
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
