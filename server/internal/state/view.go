package state

import (
	"fmt"

	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

// Flags of OpConfirmView and OpLeaveView, as in gulm.v1.ViewFlag.
const (
	ViewJournal   lock.Flags = 1
	ViewWithdraws lock.Flags = 2
	ViewRenews    lock.Flags = 4
)

// withdrawnViewLevel is the level from which a session that withdraws its mount also withdraws from the view.
const withdrawnViewLevel = 5

// shutdownViewLevel is the level from which a program in a view keeps its machine from logging out for a shutdown.
const shutdownViewLevel = 5

// Views returns the views of lockspaces, for reading only.
func (s *State) Views() *view.Table { return &s.views }

// toldJournal returns view.Member.Journal for a request with OpConfirmView.
func toldJournal(req *Request) uint32 {
	if req.Flags&ViewJournal == 0 {
		return 0
	}
	return req.JID + 1
}

// viewRequest carries out a request about a view.
func (s *State) viewRequest(session lock.Session, req *Request) lock.Reply {
	sp := s.locks.Space(req.Lockspace)
	switch {
	case !sp.Joined(session):
		return lock.Reply{Reason: reason.NoLockspace}
	case sp.Policy != retained.PolicyFence:
		return lock.Reply{Reason: reason.NoProof}
	case req.Flags&^(ViewJournal|ViewWithdraws|ViewRenews) != 0 || req.JID > journalsPerView:
		return lock.Reply{Reason: reason.Invalid}
	}

	var reply lock.Reply
	switch req.Op {
	case OpEnterView:
		x, _ := s.members.Session(uint64(session))
		node, _ := s.members.Node(x.Node)
		reply = noted(s.views.Enter(req.Lockspace, view.Member{
			NodeID: member.NodeID{Node: x.Node, Incarnation: x.Incarnation}, Session: x.Number, Number: node.Number,
		}))
		if reply.Reason == reason.None && req.Flags&ViewRenews != 0 {
			s.views.Renew(req.Lockspace)
		}
	case OpConfirmView:
		reply = noted(s.views.Confirm(req.Lockspace, uint64(session), req.View, req.Phase, toldJournal(req)))
	default:
		reply = s.leaveView(session, req)
	}
	s.releaseRetained()
	return reply
}

// journalsPerView bounds the journals that members name.
const journalsPerView = 1 << 16

// leaveView ends a membership. The reply says for how many members that still waits.
func (s *State) leaveView(session lock.Session, req *Request) lock.Reply {
	s.views.Leave(req.Lockspace, uint64(session), req.Flags&ViewWithdraws != 0)
	reply := lock.Reply{Outcome: lock.Noted}
	if v := s.views.View(req.Lockspace); v != nil && v.Member(uint64(session)) != nil {
		reply.Number = uint32(v.Awaited())
	}
	return reply
}

// awaitViews is for an incarnation of a node that failed: what it left in lockspaces of which it was a
// member stays until the others have stopped there.
func (s *State) awaitViews(id member.NodeID) {
	for _, v := range s.views.All() {
		for _, m := range v.Members {
			if m.NodeID == id {
				s.retained.AwaitView(v.Lockspace, m.Session)
			}
		}
	}
	s.views.Fail(id)
}

// checkViews holds the members of views against the sessions.
func (s *State) checkViews() error {
	if err := s.views.Check(); err != nil {
		return err
	}
	for _, v := range s.views.All() {
		for _, m := range v.Members {
			x, known := s.members.Session(m.Session)
			n, _ := s.members.Node(m.Node)
			failed := x.Expired && !n.Fence.Revocable // a revocable expiry changes no view
			awaitsFence := n.State == member.Expired && n.Incarnation == m.Incarnation
			switch {
			case m.Standing == view.Withdrawing || m.Standing == view.Fenced || m.Standing == view.Leaving && !known:
				// The session may have ended.
			case m.Standing == view.Expired && !known && awaitsFence:
				// Its node has failed after that, and before the others had stopped.
			case !known || x.Node != m.Node || x.Incarnation != m.Incarnation || failed != (m.Standing == view.Expired):
				return fmt.Errorf("member %d of lockspace %d is session %d, which is not one of incarnation %d of node %s, or has failed",
					m.Number, v.Lockspace, m.Session, m.Incarnation, m.Node)
			}
		}
	}
	return nil
}
