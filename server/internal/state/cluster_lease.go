package state

import (
	"slices"

	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// jobsLockspace is client.DefaultLockspace.
const jobsLockspace = "jobs"

// ClusterLease returns the longest lease of a leases-only cluster in milliseconds, and 0 for a cluster that fences. The first
// configuration sets it for good, so it also bounds the leases in entries that are lost.
func (s *State) ClusterLease() uint32 { return s.lease }

// checkLeasesOnly rejects a request whose locks could outlast the cluster's lease, or that would lock out cron jobs. The flag member.Unfenced of each session
// rejects the other policies.
func (s *State) checkLeasesOnly(req *Request) reason.Reason {
	switch {
	case s.lease == 0:
	case req.Op == OpJoin && req.Lease > s.lease:
		return reason.Lease
	case req.Op == OpJoin && string(req.Name) == jobsLockspace && req.Lease != 0 && req.Lease < s.lease:
		return reason.Lease // no gulm_tool run could join it
	case (req.Op == OpLock || req.Op == OpConvert) && req.Flags&lock.Persistent != 0:
		return reason.NoFence // only a fence or a reboot releases the orphans of a dead machine
	}
	return reason.None
}

// endEvent returns the event at the end of an expiry. A reboot counts as a fence, but with leases only it has just ended leases.
func (s *State) endEvent(as member.FenceState) EventKind {
	if as == member.FenceSucceeded && s.lease > 0 && s.Level() >= silentLevel {
		return LeasesEnded
	}
	return fenceEvents[as]
}

// Machine is one boot of the host that uses a node's name.
type Machine struct{ Node, BootID, Hardware string }

// Fields lists the fields for snapshots.
func (m *Machine) Fields(c *record.Coder) {
	record.String(c, 1, &m.Node)
	record.String(c, 2, &m.BootID)
	record.String(c, 3, &m.Hardware)
}

// MayBeReplaced reports whether, after the recovery of a leases-only cluster, a node is not known to be the machine that the
// old cluster had under its name. Neither its report nor its reboot then says anything about that machine's jobs.
func (d *Doubt) MayBeReplaced(n *member.Node) bool {
	return len(d.FormerServers) > 0 && !slices.ContainsFunc(d.Originals, func(m Machine) bool {
		return m.Node == n.Name && (m.BootID == n.BootID || n.IsPhysical() && member.SameMachine(m.Hardware, n.Hardware))
	})
}

// recoverLeases ends all sessions and minimum holds of the old cluster, so that each machine can log in and report. That
// accounts for no node: the open doubt keeps their locks from others.
func (s *State) recoverLeases(c *Recovery, index uint64, stamp int64) {
	if len(s.doubt.Originals) == 0 { // else those of an unfinished recovery still count
		for _, n := range s.members.Nodes() {
			s.doubt.Originals = append(s.doubt.Originals, Machine{n.Name, n.BootID, n.Hardware})
		}
	}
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
