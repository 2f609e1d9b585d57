package status

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// addLeases adds the leases of a node: of an expired one those that have not ended.
func addLeases(t *master.Term, s *state.State, n *member.Node, out *gulmv1.Node) {
	expired := n.State == member.Expired
	leases := s.LeasesJoined(n.Name)
	if expired {
		leases = s.LeasesOf(n.Name)
	}
	for _, l := range leases {
		held := l.Held
		for x := range s.Members().SessionsOf(n.Name) {
			held -= s.Locks().UnshownIn(lock.Session(x.Number), l.Lockspace)
		}
		w := &gulmv1.Lease{Lockspace: text.Valid(s.Locks().Space(l.Lockspace).Name), TimeMs: int64(l.Time), LeftMs: -1, Locks: uint64(held)}
		if expired {
			w.LeftMs = leaseLeft(t, s, n, l)
		}
		out.Leases = append(out.Leases, w)
	}
}

// waitsForLease describes the lease that an expired node waits for instead of a fence, ""
// for any other node.
func waitsForLease(t *master.Term, s *state.State, n *member.Node) string {
	if n.State != member.Expired || !s.Unfenced(n.Name) {
		return ""
	}
	last := state.Lease{}
	for _, l := range s.LeasesOf(n.Name) {
		if l.Time >= last.Time {
			last = l
		}
	}
	return diagnosis.LeaseEnd(n.Name, leaseLeft(t, s, n, last))
}

// leaseLeft returns the rest of a lease in milliseconds, -1 if it is unknown.
func leaseLeft(t *master.Term, s *state.State, n *member.Node, l state.Lease) int64 {
	if t == nil {
		return -1
	}
	return t.LeaseLeft(s, n, l).Milliseconds()
}

// LeaseInTheWay describes the lease that blocks the login of a node, and what else ends the wait. It is "" if no lease does.
func (m *Model) LeaseInTheWay(node string) (text string) {
	t := m.cfg.Master.Current()
	m.cfg.Machine.View(func(s *state.State) {
		if n, known := s.Members().Node(node); known {
			text = waitsForLease(t, s, &n)
		}
		if text != "" && rebootProves(t, s, node) {
			text += diagnosis.OrReboot.Of(node)
		}
	})
	return text
}

// HeldForLease describes the lease for which the locks of an expired session stay held, "" for any other session. While its
// node may return, the lock table does not have them as retained.
func (m *Model) HeldForLease(s *state.State, session uint64, lockspace uint32) string {
	x, _ := s.Members().Session(session)
	if !x.Expired {
		return ""
	}
	n, _ := s.Members().Node(x.Node)
	if !n.Fence.Revocable {
		return ""
	}
	return diagnosis.LeaseEnd(n.Name, leaseLeft(m.cfg.Master.Current(), s, &n, state.Lease{Lockspace: lockspace, Time: s.Locks().Space(lockspace).Lease}))
}
