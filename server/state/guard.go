package state

import (
	"lock_gulmd/server/member"
	"lock_gulmd/server/retained"
)

// unseenLevel is the level from which the state has retained.Entry.Unseen.
const unseenLevel = 2

// markUnseen is for a session that has logged out. A node daemon learns only of the orphans of its own programs.
func (s *State) markUnseen(x *member.Session) {
	if s.Level() >= unseenLevel && s.members.IsUnseen(x) {
		s.retained.MarkUnseen(x.Number)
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
