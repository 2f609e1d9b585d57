package state

import (
	"cmp"
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// ForgetVanished takes incarnations off the list of those that have vanished lately: by the
// master's clock that is too long ago to count.
type ForgetVanished struct {
	Term  uint64
	Nodes []member.NodeID
}

// Fields lists the command.
func (f *ForgetVanished) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.List(c, 2, &f.Nodes)
}

func (ForgetVanished) command() {}

// Vanished returns the incarnations that were expired for their silence and that no master has
// forgotten since, by node, the newest of each, for reading only. It has no times: a master
// counts each from when it learned of it.
func (s *State) Vanished() []member.NodeID { return s.vanished }

func byNode(l member.NodeID, node string) int { return cmp.Compare(l.Node, node) }

// vanish notes that an incarnation was expired for its silence.
func (s *State) vanish(l member.NodeID) {
	i, known := slices.BinarySearchFunc(s.vanished, l.Node, byNode)
	if known {
		s.vanished[i] = l
		return
	}
	s.vanished = slices.Insert(s.vanished, i, l)
}

func (s *State) forgetVanished(c ForgetVanished) Result {
	if c.Term != s.term {
		return Result{Reason: reason.StaleTerm}
	}
	for _, l := range c.Nodes {
		// A newer incarnation of the node may have vanished meanwhile: that one counts.
		if i, known := slices.BinarySearchFunc(s.vanished, l.Node, byNode); known && s.vanished[i] == l {
			s.vanished = slices.Delete(s.vanished, i, i+1)
		}
	}
	if len(s.vanished) == 0 {
		s.vanished = nil // as in a state from a snapshot
	}
	return Result{}
}

// checkVanished returns which incarnation cannot have vanished.
func (s *State) checkVanished() error {
	for i, l := range s.vanished {
		n, known := s.members.Node(l.Node)
		if !known || l.Incarnation == 0 || l.Incarnation > n.Incarnation || i > 0 && s.vanished[i-1].Node >= l.Node {
			return fmt.Errorf("incarnation %d of node %q vanished, which is unknown or out of place", l.Incarnation, l.Node)
		}
	}
	return nil
}
