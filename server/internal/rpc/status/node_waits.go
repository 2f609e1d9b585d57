package status

import (
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
)

const (
	// MaxNodeWaits is how many waits are kept of a session, and shown of a node.
	MaxNodeWaits = 16
	// manyNodeWaits bounds the status: beyond that many, further nodes show one wait each.
	manyNodeWaits = 512
)

// waitsOfNodes returns what the nodes that are logged in have reported last. The name is that of the session's
// login, so no node can speak for another. Applications behind a node daemon may belong to any user, and do not count.
func (m *Model) waitsOfNodes(t *master.Term, nodes []*gulmv1.Node) (out []*gulmv1.Wait) {
	for _, n := range nodes {
		var reported []master.NodeWait
		for _, s := range n.GetSessions() {
			if n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN && s.GetProgram() == nil {
				reported = append(reported, t.Expiry.LastReport(s.GetSession()).Waits...)
			}
		}
		reported = slices.DeleteFunc(reported, func(w master.NodeWait) bool { return m.isOwnDelay(n, w) })
		limit := MaxNodeWaits
		if len(out) >= manyNodeWaits {
			limit = 1
		}
		for _, w := range reported[:min(len(reported), limit)] {
			f := diagnosis.Fact{Kind: w.Kind, Cause: diagnosis.NodeReports, Node: n.GetName(), Lockspace: w.Lockspace, Age: time.Since(w.Since), Report: w.Text}
			if w.Lockspace != "" {
				f.Cause = diagnosis.NodeReportsFor
			}
			out = append(out, f.Wait())
		}
	}
	return out
}

// isOwnDelay reports whether the lock servers themselves may have caused a delay that a node reports, as by a failover.
func (m *Model) isOwnDelay(n *gulmv1.Node, w master.NodeWait) bool {
	if w.Kind == diagnosis.KindNodeStalls {
		return !m.steadiness.covers(m.cfg.Server, w.Since.Add(-m.cfg.Cluster().Expiry()/2))
	}
	return w.Kind == diagnosis.KindNodeSlow && !acksShowLatency(n)
}

// acksShowLatency reports whether late acknowledgements of a node's heartbeats mean a slow link. The master holds them back
// if several sessions of the node send heartbeats, and a new session has measured little more than its login.
func acksShowLatency(n *gulmv1.Node) bool {
	direct := slices.DeleteFunc(slices.Clone(n.GetSessions()), func(s *gulmv1.Session) bool { return s.GetServer() || s.GetProgram() != nil })
	return len(direct) == 1 && sinceMillis(direct[0].GetSinceMs()).Milliseconds() > direct[0].GetExpiryMs()
}
