package diagnosis

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// IsSilent reports whether a node is still logged in although it has been silent for longer than its expiry time, as
// while fencing is paused. Only the master's answer can show that.
func IsSilent(n *gulmv1.Node) bool {
	isLate := func(s *gulmv1.Session) bool {
		speaksForMachine := s.GetProgram() == nil && (!s.GetServer() || len(n.GetSessions()) == 1)
		return speaksForMachine && s.GetExpiryMs() > 0 && s.GetLastBeatMs() > s.GetExpiryMs()
	}
	return n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN && slices.ContainsFunc(n.GetSessions(), isLate)
}

// silentInPause returns the nodes whose fence only the pause delays. The breaker counts those that need one.
func (c *Cluster) silentInPause() (names []string) {
	b := c.Serving.GetBreaker()
	for _, n := range c.Serving.GetNodes() {
		if b.GetPaused() && !c.leasesOnly() && IsSilent(n) && slices.Contains(b.GetMissingNodes(), n.GetName()) {
			names = append(names, n.GetName())
		}
	}
	return names
}
