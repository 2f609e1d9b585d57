package state

import (
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// What becomes of the locks of sessions that fail, withdraw or end, and when they are
// released. Package retained has the table of events and conditions; each event here clears
// or adds conditions first, and releaseRetained then does what follows from them.

// releaseRetained releases retained locks that wait for nothing any more, and hands out
// journals.
func (s *State) releaseRetained() {
	for _, f := range s.views.TakeFormer() {
		s.retained.ViewChanged(f.Lockspace, f.Session)
	}
	s.locks.ReleaseRetained()
	s.journals.Assign()
}

// retainFailed is for an incarnation of a node that failed: its locks stay held, its journals
// are dirty, and what it left before waits for its fence, too.
func (s *State) retainFailed(id member.NodeID) {
	s.noteJobsOfFailed(id)
	for _, m := range s.journals.Mounts(func(m *journal.Mount) bool { return m.NodeID == id }) {
		s.journals.Abandon(m.Lockspace, m.Session, s.locks.Space(m.Lockspace).Policy, true)
	}
	s.locks.Fail(id, func(lockspace uint32) int { return s.journals.JournalOf(lockspace, id) })
	s.awaitViews(id)
	s.releaseRetained()
}

// settleFence ends the fence of an expired node and releases the locks that waited for it.
// What waits for an operator stays, unless an operator acknowledged the failure.
func (s *State) settleFence(term uint64, l member.NodeID, as member.FenceState, by string, stamp int64) Result {
	if term != s.term {
		return Result{Reason: reason.StaleTerm}
	}
	result := s.endFence(l, as, by, stamp)
	if result.Reason == reason.None && as != member.FenceLeaseEnded { // which proves nothing
		s.settleDoubt(l.Node)
	}
	return result
}

// endFence is settleFence without an effect on the doubt.
func (s *State) endFence(l member.NodeID, as member.FenceState, by string, stamp int64) Result {
	s.finalizeExpiry(l)
	onlyLeases := s.lease > 0 || s.isUnfencedHost(l.Node)
	ended, why := s.members.SettleFence(l, as, by, stamp)
	if why != reason.None {
		return Result{Reason: why}
	}
	s.note(Event{Kind: s.endEvent(as), NodeID: l, By: by})
	if as == member.FenceSucceeded || as == member.FenceLeaseEnded && !onlyLeases { // the log may lack its other locks
		s.noteFailure(l.Node)
	}

	// Before the conditions are cleared, or the lock table would be asked to change while
	// requests could be granted that are not.
	for _, session := range ended {
		s.locks.Close(lock.Session(session))
		s.closeNumbers(session)
	}

	s.views.FenceSucceeded(l)
	if as == member.FenceAcknowledged {
		s.retained.Acknowledged(l.Node)
	} else {
		s.retained.FenceSucceeded(l.Node)
	}
	s.releaseRetained()
	return Result{Node: l.Node, Ended: ended}
}

// acknowledgeFailure settles a pending fence because an operator acknowledged that the node is gone,
// or, if the fence has succeeded already, releases what waits for the operator beyond that.
// Refused with NotPending if nothing does, or if the acknowledgement names another incarnation
// than the last that failed. For a node whose machine has shut down it says that the machine is off.
// While a doubt is open it also says that a node which is not logged in
// holds nothing that the servers have forgotten.
func (s *State) acknowledgeFailure(c FenceAcknowledged, stamp int64) Result {
	n, known := s.members.Node(c.Node)
	if s.doubt.Open() && c.Term == s.term && n.State != member.LoggedIn && n.State != member.Expired {
		s.settleDoubt(c.Node)
		if !s.waitsForOperator(c.Node) && !n.CutOff() {
			return Result{Node: c.Node}
		}
	}
	if !known || n.State == member.Expired {
		return s.settleFence(c.Term, c.NodeID, member.FenceAcknowledged, c.Operator, stamp)
	}
	if c.Term != s.term {
		return Result{Reason: reason.StaleTerm}
	}
	if n.State == member.LoggedOut && n.Incarnation == c.Incarnation && s.RetainedBy(c.Node, retained.Boot) > 0 {
		s.note(Event{Kind: NodeAcknowledged, NodeID: c.NodeID, By: c.Operator})
		s.retained.Acknowledged(c.Node)
		s.releaseRetained()
		return Result{Node: c.Node}
	}
	if n.Fence.Incarnation != c.Incarnation || !s.waitsForOperator(c.Node) && !n.CutOff() {
		return Result{Reason: reason.NotPending}
	}

	s.note(Event{Kind: NodeAcknowledged, NodeID: c.NodeID, By: c.Operator})
	s.members.NoteAcknowledgement(c.NodeID, c.Operator)
	s.retained.Acknowledged(c.Node)
	s.releaseRetained()
	return Result{Node: c.Node}
}

// waitsForOperator reports whether retained or lost locks of a node wait for an operator.
func (s *State) waitsForOperator(node string) bool {
	return s.retained.Awaits(node, retained.Operator) || s.MayHoldManual(node)
}

// withdraw gives up a lockspace, or with a mask some names of it, as if the session's node had
// failed there only. The session has promised to write no more, so no fence is needed: what it
// holds waits for the replay of its journal, or for a drop if the lockspace has no journals.
func (s *State) withdraw(session lock.Session, req *Request) lock.Reply {
	_, journals := s.journals.Space(req.Lockspace)
	mask := req.Name
	switch {
	case !s.locks.Space(req.Lockspace).Joined(session):
		return lock.Reply{Reason: reason.NoLockspace}
	case req.Flags != 0 || len(mask) > lock.MaxName:
		return lock.Reply{Reason: reason.Invalid}
	case journals && len(mask) > 0:
		return lock.Reply{Reason: reason.InUse}
	case !journals && len(mask) == 0:
		return lock.Reply{Reason: reason.NotMounted}
	case !journals:
		n := s.locks.Withdraw(session, req.Lockspace, mask, retained.NoJournal)
		return lock.Reply{Outcome: lock.Unlocked, Number: uint32(n)}
	}

	if !s.abandonMount(session, req.Lockspace) {
		return lock.Reply{Reason: reason.NotMounted}
	}
	if s.Level() >= withdrawnViewLevel { // outside the lockspace it could neither confirm a phase nor leave
		s.views.Leave(req.Lockspace, uint64(session), true)
	}
	s.locks.Leave(session, req.Lockspace, true)
	return lock.Reply{Outcome: lock.Noted}
}

// abandonMount ends a session's mount without an unmount: its journal is dirty, and its locks
// are retained until that is replayed. It reports false if there is no such mount.
func (s *State) abandonMount(session lock.Session, lockspace uint32) bool {
	m, mounted := s.journals.Abandon(lockspace, uint64(session), s.locks.Space(lockspace).Policy, false)
	if mounted && m.JID != journal.NoJID {
		s.locks.Withdraw(session, lockspace, nil, m.JID)
	}
	return mounted
}

// endSessionLocks is for a session that logs out, or whose process has ended. Nothing says that
// the journals that it has mounted are clean.
func (s *State) endSessionLocks(session lock.Session) {
	for _, m := range s.journals.Mounts(func(m *journal.Mount) bool { return m.Session == uint64(session) }) {
		s.abandonMount(session, m.Lockspace)
	}
	s.locks.Close(session)
	s.releaseRetained()
}

// drop releases what the node req.Node, or with none all nodes, gave up by withdrawing, on
// names that match a mask.
func (s *State) drop(session lock.Session, req *Request) lock.Reply {
	_, journals := s.journals.Space(req.Lockspace)
	switch {
	case !s.locks.Space(req.Lockspace).Joined(session):
		return lock.Reply{Reason: reason.NoLockspace}
	case journals:
		return lock.Reply{Reason: reason.NotRecovering}
	case req.Flags != 0 || len(req.Name) > lock.MaxName:
		return lock.Reply{Reason: reason.Invalid}
	}

	if len(req.Node) > 0 {
		n, known := s.members.Node(string(req.Node))
		if !known {
			return lock.Reply{Reason: reason.UnknownNode}
		}
		if n.State == member.Expired {
			return lock.Reply{Reason: reason.NotFenced}
		}
	}
	return lock.Reply{Outcome: lock.Unlocked, Number: uint32(s.locks.Drop(req.Lockspace, string(req.Node), req.Name))}
}
