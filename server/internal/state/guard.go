package state

import (
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// unseenLevel is the level from which the state has retained.Entry.Unseen.
const unseenLevel = 2

// withdrawalLevel is the level from which the state has member.Session.Withdrawal.
const withdrawalLevel = 4

// WatchdogsPaused reports whether the nodes are to withdraw their watchdogs: an operator has paused fencing. The breaker's pause
// does not count, because nobody has planned that outage.
func (s *State) WatchdogsPaused() bool {
	return s.Level() >= withdrawalLevel && s.breaker.Paused && s.breaker.Operator != ""
}

// checkWithdrawal returns why a login must not withdraw its watchdog for a pause.
func (s *State) checkWithdrawal(use member.WatchdogUse) reason.Reason {
	switch {
	case !use.IsForPause(), s.WatchdogsPaused():
		return reason.None
	case s.Level() < withdrawalLevel:
		return reason.Invalid // as in the releases that do not know the use
	}
	return reason.NotPending
}

// markUnseen is for a session that has logged out. A node daemon learns only of the orphans of its own programs.
func (s *State) markUnseen(x *member.Session, entriesBefore uint32) {
	if s.Level() >= unseenLevel && s.members.IsUnseen(x) {
		s.retained.MarkUnseen(x.Number, entriesBefore)
	}
}

// Guard returns what the watchdogs of an incarnation prove about its sessions and the node's orphans.
func (s *State) Guard(l member.NodeID) member.Guard {
	g := s.members.Guard(l)
	for e := range s.retained.Of(l.Node) {
		if g.FeedsIdle && e.Unseen && e.Until&(retained.Adoption|retained.Blocked) != 0 {
			g.Timeout, g.UnseenOrphans = 0, true
		}
	}
	return g
}
