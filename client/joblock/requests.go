package joblock

import (
	"errors"
	"fmt"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// First returns LoginRequest.first. The lock is not among them if the job must look for a free slot. With mayQueue it waits if it is
// not free, and else it is refused.
func (t *Terms) First(join *gulmv1.Request, mayQueue bool) []*gulmv1.Request {
	if t.Slots > 1 {
		return []*gulmv1.Request{join}
	}
	return []*gulmv1.Request{join, t.Request(t.Name, 1, mayQueue && t.Wait != 0 && t.OnWait == nil)}
}

// Request returns the request for the job's lock, or for one of its slots, without the lockspace.
func (t *Terms) Request(name string, number uint64, queues bool) *gulmv1.Request {
	r := &gulmv1.Request{Op: gulmv1.Op_OP_LOCK, Lock: number, Name: []byte(name), Mode: t.Mode, Announce: []byte{}}
	if !queues {
		r.Flags = uint32(gulmv1.Flag_FLAG_NOQUEUE)
	}
	if t.IsCandidate() { // the owner marks it as a leader, which runs long by design
		r.Owner = names.StandbyOwner
	}
	if t.Announced != nil {
		r.Announce = []byte(*t.Announced)
	}
	return r
}

// ExplainJoin adds to the error of a join what the cluster permits. lease is the one that the job has named, and clusterLease that of a
// leases-only cluster; each is 0 for none.
func ExplainJoin(err error, lease, expiry, clusterLease time.Duration) error {
	switch {
	case errors.Is(err, gulmerr.ErrLease) && lease != 0 && lease < expiry:
		return fmt.Errorf("%w: the lease must be at least %v, the expiry time of the cluster", err, expiry)
	case clusterLease == 0:
	case errors.Is(err, gulmerr.ErrLease):
		return fmt.Errorf("%w: the lease must be at most %v, the cluster_lease of this cluster, and exactly that in lockspace %q",
			err, clusterLease, names.JobsLockspace)
	case errors.Is(err, gulmerr.ErrNoFence):
		rejected := gulmerr.New(gulmerr.ErrNoFence, "%v: the cluster has leases only, of up to %v", err, clusterLease)
		rejected.Meta = map[string]string{gulmerr.MetaClusterLease: clusterLease.String()}
		return rejected
	}
	return err
}
