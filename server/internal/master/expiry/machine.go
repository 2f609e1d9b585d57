package expiry

import (
	"context"
	"time"

	"lock_gulmd/server/internal/master/heartbeat"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// A process is not a machine: the silence of a session that ends alone does not fail its node. The silence of all its sessions does.

// readLeft takes from the state which nodes hold more than leases without a process.
func (l *look) readLeft(s *state.State) {
	l.left = map[string]bool{}
	for i := range s.Members().Nodes() {
		node := s.Members().Nodes()[i].Name
		if _, others := s.LeftBy(node); others {
			l.left[node] = true
		}
	}
}

// addSilentMachine judges a node whose sessions all end alone, and reports whether all of them are late. None of
// them is then ended, since that would log the node out.
func (l *look) addSilentMachine(n *member.Node, sessions []heartbeat.Watched, limit time.Duration) bool {
	left := l.left[n.Name]
	s := suspect{node: *n, seen: n.Seen, limit: limit, whole: true, revocable: !left}
	for i := range sessions {
		x := &sessions[i]
		if !x.Alone {
			return false
		}
		if i == 0 || x.Silent < s.silent {
			s.session, s.silent = *x.Session, x.Silent
		}
		s.all = append(s.all, x.Number)
	}
	if left {
		l.count(n.Name, s.silent, limit)
	}
	if s.silent <= s.limit {
		return false
	}
	if s.revocable || !l.awaited[n.Name] {
		l.suspects = append(l.suspects, s)
	}
	return true
}

// isRevocable reports whether a node is expired, but may return: now, or when the open doubt is over.
func isRevocable(s *state.State, node string) bool {
	n, _ := s.Members().Node(node)
	return n.Fence.Revocable
}

// Return ends the revocable expiry of a session's node. It is no error if it is too late for that.
func (e *Expiry) Return(ctx context.Context, x *member.Session) error {
	e.Beats.Received(x.Node, x.Number, 0) // first, or the next look would expire the node again
	result, err := e.Do(ctx, state.NodeReturn{Term: e.Number, NodeID: member.NodeID{Node: x.Node, Incarnation: x.Incarnation}})
	if err == nil && result.Reason == reason.None {
		e.Log.Info("node returned before its leases ended", "node", x.Node, "incarnation", x.Incarnation, "session", x.Number)
	}
	return err
}
