package rpc

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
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

// policy returns the policy of a lockspace and the time of its leases.
func (w *lockLister) policy(lockspace uint32) (gulmv1.Policy, uint32) {
	sp := w.state.Locks().Space(lockspace)
	return gulmv1.Policy(sp.Policy), sp.Lease
}
