package state

import (
	"slices"

	"lock_gulmd/server/lock"
	"lock_gulmd/server/member"
	"lock_gulmd/server/reason"
	"lock_gulmd/server/retained"
)

// ClusterLease returns the longest lease of a leases-only cluster in milliseconds, and 0 for a cluster that fences. The first
// configuration sets it for good, so it also bounds the leases in entries that are lost.
func (s *State) ClusterLease() uint32 { return s.lease }

// checkLeasesOnly rejects a request whose locks could outlast the cluster's lease. The flag member.Unfenced of each session
// rejects the other policies.
func (s *State) checkLeasesOnly(req *Request) reason.Reason {
	switch {
	case s.lease == 0:
	case req.Op == OpJoin && req.Lease > s.lease:
		return reason.Lease
	case (req.Op == OpLock || req.Op == OpConvert) && req.Flags&lock.Persistent != 0:
		return reason.NoFence // only a fence or a reboot releases the orphans of a dead machine
	}
	return reason.None
}

// recoverLeases ends all sessions and minimum holds of the old cluster, so that each machine can log in and report. That
// accounts for no node: the open doubt keeps their locks from others.
func (s *State) recoverLeases(c *Recovery, index uint64, stamp int64) {
	for _, n := range c.Nodes { // the doubt must know of those that the configuration lacks
		s.expireRecovered(n, c, index, stamp)
	}
	for _, n := range slices.Clone(s.members.Nodes()) {
		if n.State == member.LoggedIn {
			s.expireRecovered(RecoveredNode{Name: n.Name}, c, index, stamp)
		}
	}
	for _, id := range s.members.Pending() {
		s.settleFence(s.term, id, member.FenceLeaseEnded, "the recovery of the cluster", stamp)
	}
	s.retained.EndHolds(func(*retained.Entry) bool { return true })
	s.releaseRetained()
}
