package rpc

import (
	"fmt"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// checkLeasesOnly rejects a login to a leases-only cluster that relies on a fence, or comes before the state enforces the lease.
func (e *Edge) checkLeasesOnly(p *member.Program) (err error) {
	if !e.cfg.Cluster().LeasesOnly() {
		return nil
	}
	if p.OnEnd != member.ReleaseLocks {
		return gulmerr.New(gulmerr.ErrNoFence, "this cluster has leases only: an application cannot ask that its exit fences the machine or leaves its locks held")
	}
	e.cfg.Machine.View(func(s *state.State) {
		if s.ClusterLease() == 0 {
			err = gulmerr.New(gulmerr.ErrUnavailable, "the cluster has no configuration yet, its master is about to write it: try again")
		}
	})
	return err
}

// addLeases adds the leases of a node: of an expired one those that have not ended.
func (e *Edge) addLeases(s *state.State, n *member.Node, out *gulmv1.Node) {
	expired := n.State == member.Expired
	leases := s.LeasesJoined(n.Name)
	if expired {
		leases = s.LeasesOf(n.Name)
	}
	for _, l := range leases {
		w := &gulmv1.Lease{Lockspace: text.Valid(s.Locks().Space(l.Lockspace).Name), TimeMs: int64(l.Time), LeftMs: -1, Locks: uint64(l.Held)}
		if left, ok := e.cfg.Master.LeaseLeft(s, n, l); ok && expired {
			w.LeftMs = left.Milliseconds()
		}
		out.Leases = append(out.Leases, w)
	}
}

// waitForLeases describes the leases of an expired node that have not ended.
func waitForLeases(n *gulmv1.Node) (out []*gulmv1.Wait) {
	if n.GetState() != gulmv1.NodeState_NODE_STATE_EXPIRED {
		return nil
	}
	for _, l := range n.GetLeases() {
		what := fmt.Sprintf("%d locks retained", l.GetLocks())
		if l.GetLocks() == 0 {
			what = "the login of the node is blocked"
		}
		text := fmt.Sprintf("%s in lockspace %q; %s; no fence", leaseText(n.GetName(), l.GetLeftMs()), l.GetLockspace(), what)
		out = append(out, inLockspace(l.GetLockspace(), nodeWait(diagnosis.KindLease, n.GetName(), text, 0)))
	}
	return out
}

// leaseText describes the wait for the end of a lease; leftMs is -1 if the time is unknown.
func leaseText(node string, leftMs int64) string {
	text := "lease of node " + node + " to end"
	if leftMs < 0 {
		return text
	}
	left := time.Duration(leftMs) * time.Millisecond
	return fmt.Sprintf("%s, %v left", text, left.Round(100*time.Millisecond))
}

// waitsForLease describes the lease that an expired node waits for instead of a fence, ""
// for any other node.
func (e *Edge) waitsForLease(s *state.State, n *member.Node) string {
	if n.State != member.Expired || !s.Unfenced(n.Name) {
		return ""
	}
	last := state.Lease{}
	for _, l := range s.LeasesOf(n.Name) {
		if l.Time >= last.Time {
			last = l
		}
	}
	return leaseText(n.Name, e.leaseLeft(s, n, last))
}

// leaseLeft returns the rest of a lease in milliseconds, -1 if it is unknown.
func (e *Edge) leaseLeft(s *state.State, n *member.Node, l state.Lease) int64 {
	if left, ok := e.cfg.Master.LeaseLeft(s, n, l); ok {
		return left.Milliseconds()
	}
	return -1
}

// leaseInTheWay describes the lease that blocks the login of a node, "" if none does.
func (e *Edge) leaseInTheWay(node string) (text string) {
	e.cfg.Machine.View(func(s *state.State) {
		if n, known := s.Members().Node(node); known {
			text = e.waitsForLease(s, &n)
		}
	})
	return text
}

// policy returns the policy of a lockspace and the time of its leases.
func (w *lockLister) policy(lockspace uint32) (gulmv1.Policy, uint32) {
	sp := w.state.Locks().Space(lockspace)
	return gulmv1.Policy(sp.Policy), sp.Lease
}
