package state

import (
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// A silent node is expired whatever it holds. If that is nothing but leases, the expiry is revocable: a job may outlast an
// outage that is longer than the expiry time, so the node keeps its sessions and what they hold until something is released.
// Only their queued requests are denied.

// silentLevel is the level from which the state has Expire.Revocable, NodeReturn and LeaseEnded.Heard, and an
// acknowledgement releases the orphans and withdrawn locks of an absent node.
const silentLevel = 4

// denyLevel is the level from which a revocable expiry denies the node's queued requests.
const denyLevel = 5

// NodeReturn ends a revocable expiry, because a session of the node is back. Until it is committed the node has no stream, so
// none of its heartbeats is acknowledged. Refused with NotPending unless State.MayReturn.
type NodeReturn struct {
	Term uint64
	member.NodeID
}

func (NodeReturn) command() {}

// Fields lists the command.
func (r *NodeReturn) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Term)
	record.Nested(c, 2, &r.NodeID)
}

// MayReturn reports whether a node is expired, but continues with its sessions if it is back now. It may not while a
// doubt is open: the end of its lease may be among the lost entries, and the next holder may still be running.
func (s *State) MayReturn(node string) bool {
	n, _ := s.members.Node(node)
	return n.Fence.Revocable && !s.doubt.Open()
}

// LeftBy reports whether a logged-in node holds locks without a process: under leases, and under other policies. Minimum holds
// end by themselves, and what an earlier failure has left was dealt with then.
func (s *State) LeftBy(node string) (leases, others bool) {
	n, _ := s.members.Node(node)
	for e := range s.retained.Of(node) {
		if e.Until != 0 && e.Until != retained.Hold && e.Incarnation > n.Fence.Incarnation {
			leases = leases || e.Policy == retained.PolicyLease
			others = others || e.Policy != retained.PolicyLease
		}
	}
	return leases, others
}

// hasOnlyLeases reports whether the expiry of a node may be revocable.
func (s *State) hasOnlyLeases(node string) bool {
	_, others := s.LeftBy(node)
	failsNode := func(x *member.Session) bool { return x.Program.Daemon == 0 && !s.EndsAlone(*x) }
	return !others && s.members.FirstSession(node, failsNode) == nil
}

// awaitLeases follows a revocable expiry. Without a lease there is nothing to wait for.
func (s *State) awaitLeases(id member.NodeID, stamp int64) {
	leased := len(s.LeasesJoined(id.Node)) > 0
	s.members.SetRevocable(id, leased)
	if !leased {
		s.settleFence(s.term, id, member.FenceLeaseEnded, heldNothing, stamp)
	} else if s.Level() >= denyLevel {
		s.locks.DenyWaiting(id)
	}
}

// finalizeExpiry makes a revocable expiry an ordinary one. It comes before anything of the node is released.
func (s *State) finalizeExpiry(id member.NodeID) {
	if n, _ := s.members.Node(id.Node); n.Fence.Revocable && n.Incarnation == id.Incarnation {
		s.members.SetRevocable(id, false)
		s.retainFailed(id)
	}
}

// forbidReturn is an operator's expiry of a node that may still return. Its leases keep running: it has renewed none since.
func (s *State) forbidReturn(c *Expire) Result {
	s.members.NoteOperator(c.NodeID, c.Operator)
	s.note(Event{Kind: NodeExpired, NodeID: c.NodeID, By: c.Operator, Text: c.Reason})
	s.finalizeExpiry(c.NodeID)
	return Result{Node: c.Node}
}

func (s *State) nodeReturn(c NodeReturn, index uint64, stamp int64) Result {
	return s.ledger(c.Term, c.Node, func() reason.Reason {
		if n, _ := s.members.Node(c.Node); n.Incarnation != c.Incarnation || !s.MayReturn(c.Node) {
			return reason.NotPending
		}
		s.members.Revoke(c.NodeID, stamp)
		s.members.SawNode(c.Node, index)
		s.note(Event{Kind: NodeReturned, NodeID: c.NodeID})
		return reason.None
	})
}

// returnByLogin ends a revocable expiry if a login shows that the machine still runs.
func (s *State) returnByLogin(req *member.LoginRequest, index uint64, stamp int64) Result {
	n, _ := s.members.Node(req.Node)
	sameBoot := n.BootID == req.BootID && !member.OtherMachine(n.Hardware, req.Hardware)
	if !sameBoot || !s.MayReturn(n.Name) {
		return Result{}
	}
	return s.nodeReturn(NodeReturn{Term: s.term, NodeID: member.NodeID{Node: n.Name, Incarnation: n.Incarnation}}, index, stamp)
}

// acknowledgeLeft is acknowledgeFailure. If no failure of an absent node waits for the operator, it releases the orphans and
// withdrawn locks instead: the machine is off for good. In place of a fence it must release no more than a fence would.
func (s *State) acknowledgeLeft(c FenceAcknowledged, stamp int64) Result {
	n, _ := s.members.Node(c.Node)
	absent := n.State != member.LoggedIn && n.Incarnation == c.Incarnation
	mayHoldLost := s.doubt.Opened != 0 && !slices.Contains(s.doubt.Settled, c.Node)
	failed := n.State == member.Expired || s.waitsForOperator(c.Node) || mayHoldLost
	result := s.acknowledgeFailure(c, stamp)
	switch {
	case s.Level() < silentLevel, !absent, failed, !s.retained.Awaits(c.Node, retained.Acknowledgeable):
		return result
	case result.Reason == reason.NotPending:
		s.note(Event{Kind: NodeAcknowledged, NodeID: c.NodeID, By: c.Operator})
	case result.Reason != reason.None:
		return result
	}
	s.retained.Gone(c.Node)
	s.releaseRetained()
	return Result{Node: c.Node, Ended: result.Ended}
}
