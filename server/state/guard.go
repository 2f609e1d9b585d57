package state

import (
	"slices"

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
	unseen := func(e retained.Entry) bool {
		return e.Unseen && e.Node == l.Node && e.Until&(retained.Adoption|retained.Blocked) != 0
	}
	if g.FeedsIdle && slices.ContainsFunc(s.retained.All(), unseen) {
		g.Timeout, g.UnseenOrphans = 0, true
	}
	return g
}
