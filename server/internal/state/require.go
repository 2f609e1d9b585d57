package state

import (
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// RequireFence makes agents fence an expired node that would otherwise wait for its leases or an operator. An open doubt waits for
// the node, and its policies are known only as far as the log has survived. The node cannot return afterwards, and the end of its
// leases does not settle it. Refused with NotPending unless a doubt is open and the node needs no agents so far, with NoFence in
// a leases-only cluster, and with Paused.
type RequireFence struct {
	Term uint64
	member.NodeID
}

func (RequireFence) command() {}

// Fields lists the command.
func (r *RequireFence) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Term)
	record.Nested(c, 2, &r.NodeID)
}

func (s *State) requireFence(c RequireFence) Result {
	return s.ledger(c.Term, c.Node, func() reason.Reason {
		n, _ := s.members.Node(c.Node)
		switch {
		case n.State != member.Expired, n.Incarnation != c.Incarnation, !s.doubt.Open(), s.NeedsAgents(c.Node):
			return reason.NotPending
		case s.lease > 0:
			return reason.NoFence
		case s.breaker.Paused:
			return reason.Paused
		}
		s.finalizeExpiry(c.NodeID)
		s.members.RequireFence(c.NodeID)
		s.members.VoidIdleWatchdog(c.Node) // it was expired without a thought of its watchdog
		s.vanish(c.NodeID)
		return reason.None
	})
}

// requiresFence reports whether a RequireFence concerns the present expiry of a node.
func (s *State) requiresFence(node string) bool {
	n, _ := s.members.Node(node)
	return n.State == member.Expired && n.Fence.Required
}
