package logloss

import (
	"slices"
	"time"

	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Awaited returns what the open doubt waits for. The end of the doubt, its fences and the status all follow from it.
func (t *Doubt) Awaited(s *state.State) diagnosis.LogLoss {
	l := diagnosis.LogLoss{Ahead: t.Ahead(s), Incomplete: t.IsIncomplete(s)}
	t.mu.Lock()
	l.SilentServers = slices.DeleteFunc(slices.Clone(s.Doubt().Absent), func(server string) bool { return t.answering[server] })
	majority := t.majority
	t.mu.Unlock()

	longest := tenure.LongestExpiry(t.Cluster(), s)
	if l.Incomplete {
		l.LacksMajority, l.Left = majority.IsZero(), longest-time.Since(majority)
		return l
	}
	l.Left, l.FenceIn = longest-time.Since(t.waitsSince), t.TimeLeft(s, t.returnBy(s))
	if t.Cluster().LeasesOnly() {
		l.Unreported, l.LeaseLeft = t.unreported(s), t.leasesLeft()
	}
	for _, node := range t.unaccounted(s) {
		if _, isAhead := slices.BinarySearch(l.Ahead, node); !isAhead {
			l.Nodes = append(l.Nodes, t.awaitedNode(s, node))
		}
	}
	return l
}

func (t *Doubt) awaitedNode(s *state.State, node string) diagnosis.AwaitedNode {
	n, _ := s.Members().Node(node)
	a := diagnosis.AwaitedNode{
		Name: node, LoggedIn: n.State == member.LoggedIn, Expired: n.State == member.Expired,
		MayReport: true, Fenceable: t.canFence(s, node), Paused: s.Breaker().Paused, Server: t.Cluster().IsServer(node),
	}
	a.SoleServer = a.Server && len(t.Cluster().Lock.Servers) == 1
	if a.Expired {
		a.MayReport, a.NoProof = takesReport(s, node), t.arrivals.WhyNoProofFor(s, node)
		a.Paused = a.Paused && n.Fence.Operator == ""
		// After its lease a node with a fence method is still waited for, but it can log in or be fenced.
		_, planned := t.Cluster().FencePlan(node)
		a.LeaseEnds = s.Unfenced(node) && (!planned || !a.MayReport)
	}
	return a
}
