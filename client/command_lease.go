package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// leaseOf returns the lease of the lockspace that was joined, 0 for none. If neither the options nor the servers name it, it is
// the shortest that a lockspace can have: a job is then killed too early rather than too late.
func (r *run) leaseOf(ctx context.Context, ls *Lockspace) time.Duration {
	if r.join.Policy != PolicyLease || r.join.Lease != 0 {
		return r.join.Lease
	}
	ctx, cancel := context.WithTimeout(ctx, logoutMinimum)
	defer cancel()
	var reply *gulmv1.NodesReply
	_ = ls.node.askMaster(ctx, "ask for the lease", func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{Lockspace: []byte(ls.name)})
		return err
	})
	var named []int64
	for _, member := range reply.GetNodes() {
		for _, lease := range member.GetLeases() {
			if lease.GetLockspace() == ls.name && lease.GetTimeMs() > 0 {
				named = append(named, lease.GetTimeMs())
			}
		}
	}
	if len(named) == 0 {
		return ls.node.Expiry()
	}
	return time.Duration(slices.Min(named)) * time.Millisecond
}
