package job

import (
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Lease returns the lease of a lockspace under PolicyLease. If its members do not name it, it is expiry,
// the shortest that a lockspace can have: a job is then killed too early rather than too late.
func Lease(reply *gulmv1.NodesReply, lockspace string, expiry time.Duration) time.Duration {
	var named []int64
	for _, member := range reply.GetNodes() {
		for _, lease := range member.GetLeases() {
			if lease.GetLockspace() == lockspace && lease.GetTimeMs() > 0 {
				named = append(named, lease.GetTimeMs())
			}
		}
	}
	if len(named) == 0 {
		return expiry
	}
	return time.Duration(slices.Min(named)) * time.Millisecond
}
