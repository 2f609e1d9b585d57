package state

import (
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// openLocks makes a session known to the lock table.
func openLocks(t *lock.Table, x *member.Session) {
	t.OpenAs(lock.Session(x.Number), member.NodeID{Node: x.Node, Incarnation: x.Incarnation}, userOf(x.Process, x.Flags, &x.Program), x.Process)
	if x.Program.OnEnd == member.KeepLocks {
		t.SetSuccessor(lock.Session(x.Number), x.Process+"\x00"+x.Program.User)
	}
}

// endPrograms ends the programs of a node daemon that is about to end itself. If the machine shuts
// down, programs that did not want their locks to be released leave them behind, until the machine
// has booted. Refused with InUse if there are others, or one still has a file system mounted or is in a view.
func (s *State) endPrograms(daemon uint64, shutdown bool, stamp int64) reason.Reason {
	programs := s.members.Programs(daemon)
	for _, number := range programs {
		x, _ := s.members.Session(number)
		mounts := s.journals.Mounts(func(m *journal.Mount) bool { return m.Session == number })
		isInView := s.Level() >= shutdownViewLevel && s.views.IsMember(number)
		if shutdown && (x.Program.OnEnd == member.ReleaseLocks || len(mounts) > 0 || isInView) {
			return reason.InUse
		}
	}
	for _, number := range programs {
		if x, _ := s.members.Session(number); shutdown && x.Program.OnEnd == member.FenceNode {
			s.locks.SetSuccessor(lock.Session(number), x.Process)
		}
		if result := s.logout(Logout{Session: number, Ended: true}, stamp); result.Reason != reason.None {
			return result.Reason
		}
	}
	return reason.None
}

// updateOrphans is for what the processes of a node's earlier incarnation have left to others, when the
// login that started session begins a new one. It is released if the same machine has booted, unless it waits for the operator. If there was
// no boot, only the node daemon was away.
func (s *State) updateOrphans(before *member.Node, req *member.LoginRequest, session *member.Session) {
	switch {
	case before.Incarnation == session.Incarnation:
	case before.HasRebooted(req):
		if s.Level() >= bootLevel {
			s.retained.MayHaveCrashed(session.Node)
		}
		if s.mayRunTwice(before, req) {
			s.retained.MayHaveRebooted(session.Node)
		} else {
			s.retained.Rebooted(session.Node)
		}
		s.releaseRetained()
	case before.BootID == req.BootID:
		s.retained.NotShutDown(session.Node)
	}
}
