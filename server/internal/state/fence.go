package state

import (
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

func (s *State) startAttempt(c FenceStarted) Result {
	if s.fencePaused(c.Node) {
		return Result{Reason: reason.Paused}
	}
	return s.ledger(c.Term, c.Node, func() reason.Reason {
		why := s.members.StartAttempt(c.NodeID, member.Attempt{Method: c.Method, Device: c.Device, Agent: c.Agent, Start: c.Start})
		if why == reason.None {
			s.owePowerOn(c.Node, c.PowerOn.items(), 0)
		}
		return why
	})
}

func (s *State) noteManualFence(c FenceManual) Result {
	if n, _ := s.members.Node(c.Node); c.Fenced && n.State == member.LoggedOut {
		s.retained.FenceSucceeded(c.Node) // its machine had shut down
		s.releaseRetained()
	}
	s.members.StayOff(c.Node, c.StayOff)
	s.owePowerOn(c.Node, c.PowerOn, c.NotBefore)
	return s.ledger(s.term, c.Node, func() reason.Reason { return s.members.NoteManual(c.Node, c.ManualFence) })
}

// fencePaused reports whether the fence of a node must not go on: automatic
// fencing is paused, and no operator expired the node.
func (s *State) fencePaused(node string) bool {
	n, _ := s.members.Node(node)
	return s.breaker.Paused && n.Fence.Operator == ""
}

func (s *State) beginFence(c FenceBegin) Result {
	if s.fencePaused(c.Node) {
		return Result{Reason: reason.Paused}
	}
	result := s.ledger(c.Term, c.Node, func() reason.Reason { return s.members.BeginFence(c.NodeID) })
	if result.Reason == reason.None {
		s.doubt.FormerServers = nil
	}
	return result
}

func (s *State) proveFence(c FenceSucceeded, stamp int64) Result {
	result := s.settleFence(c.Term, c.NodeID, member.FenceSucceeded, c.By, stamp)
	if result.Reason != reason.None {
		return result
	}
	if c.Power {
		s.members.NotePower(c.NodeID)
	}
	s.members.StayOff(c.Node, c.StayOff.items())
	return result
}
