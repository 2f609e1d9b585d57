package state

import (
	"cmp"
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// LeaseEnded releases what an expired incarnation held in those lockspaces under
// retained.PolicyLease whose time-to-live has passed, and settles its fence if it took
// part in nothing else and all of them are over. The node may still be running then.
type LeaseEnded struct {
	Term uint64
	member.NodeID
	// Silent is the longest lease that is over, milliseconds: the incarnation gave no sign of life for at least
	// so long, by the clock of the master and as far as that was awake.
	Silent int64
	// Heard is the member.Fence.Heard from which that was counted. It differs if the node has returned since. It is 0 below level 4.
	Heard int64
}

func (LeaseEnded) command() {}

// Fields lists the fields for the log.
func (x *LeaseEnded) Fields(c *record.Coder) {
	record.Uint(c, 1, &x.Term)
	record.Nested(c, 2, &x.NodeID)
	record.Int(c, 3, &x.Silent)
	c.Since(silentLevel)
	record.Int(c, 4, &x.Heard)
}

// Lease is a lockspace under retained.PolicyLease that concerns a node.
type Lease struct {
	Lockspace uint32
	// Time is its time-to-live, milliseconds.
	Time uint32
	// Held counts the locks and ranges that the node has there.
	Held int
}

// endLeases carries out a LeaseEnded. Refused with StaleTerm, or NotPending if the
// incarnation is not expired or nothing of it waits for so short a time.
func (s *State) endLeases(c LeaseEnded, stamp int64) Result {
	if c.Term != s.term {
		return Result{Reason: reason.StaleTerm}
	}
	n, known := s.members.Node(c.Node)
	if !known || n.State != member.Expired || n.Incarnation != c.Incarnation {
		return Result{Reason: reason.NotPending}
	}
	if s.Level() >= silentLevel && c.Heard != n.Fence.Heard {
		return Result{Reason: reason.NotPending}
	}

	leases := s.LeasesJoined(c.Node)
	longest, held := int64(0), 0
	for _, l := range leases {
		longest = max(longest, int64(l.Time))
		if int64(l.Time) <= c.Silent {
			held += l.Held
		}
	}
	settles := s.Unfenced(c.Node) && longest <= c.Silent
	if held == 0 && !settles {
		return Result{Reason: reason.NotPending}
	}

	s.finalizeExpiry(c.NodeID)
	for _, l := range leases {
		if int64(l.Time) <= c.Silent {
			s.retained.LeaseEnded(c.Node, l.Lockspace)
		}
	}
	s.releaseRetained()
	if !settles {
		return Result{Node: c.Node}
	}
	by := fmt.Sprintf("its time-to-live of %d.%03d s", longest/1000, longest%1000)
	return s.settleFence(c.Term, c.NodeID, member.FenceLeaseEnded, by, stamp)
}

// LeasesJoined returns the lockspaces under retained.PolicyLease, by number, that a node has
// joined or left locks in.
func (s *State) LeasesJoined(node string) []Lease {
	var all []Lease
	add := func(sp *lock.SpaceState, held int) {
		i, found := slices.BinarySearchFunc(all, sp.Number, func(l Lease, n uint32) int { return cmp.Compare(l.Lockspace, n) })
		if !found {
			all = slices.Insert(all, i, Lease{Lockspace: sp.Number, Time: sp.Lease})
		}
		all[i].Held += held
	}

	for x := range s.members.SessionsOf(node) {
		for sp := range s.locks.Spaces(lock.Session(x.Number)) {
			if sp.Policy == retained.PolicyLease {
				add(sp, s.locks.HeldIn(lock.Session(x.Number), sp.Number))
			}
		}
	}
	for e := range s.retained.Of(node) {
		if e.Policy == retained.PolicyLease && e.Until != retained.Hold {
			sp := s.locks.Space(e.Lockspace)
			add(&sp, s.locks.HeldByEntry(e.Number))
		}
	}
	return all
}

// LeasesOf returns the leases of an expired node that something waits for, by
// lockspace: its locks there, or, if all that the node took part in is under
// retained.PolicyLease, the node's return. None if the node is not expired.
func (s *State) LeasesOf(node string) []Lease {
	if n, _ := s.members.Node(node); n.State != member.Expired {
		return nil
	}
	all := s.LeasesJoined(node)
	longest := uint32(0)
	if s.Unfenced(node) {
		for _, l := range all {
			longest = max(longest, l.Time)
		}
	}
	return slices.DeleteFunc(all, func(l Lease) bool { return l.Held == 0 && (longest == 0 || l.Time < longest) })
}

// LeaseExpired returns the incarnations that are expired and in lockspaces under
// retained.PolicyLease, by node name, also those whose leases there are over: a journal that
// another node replays may be the last that such an incarnation is fenced for, and then its
// leases settle it. In a leases-only cluster they are all that are expired.
func (s *State) LeaseExpired() []member.NodeID {
	return slices.DeleteFunc(s.members.Pending(), func(l member.NodeID) bool { return len(s.LeasesJoined(l.Node)) == 0 && !s.needsNoFence(l.Node) })
}

// leastLease returns the shortest time-to-live, milliseconds, that a session may have:
// what it was told of the expiry time, before which it knows that its locks are lost.
func (s *State) leastLease(session lock.Session) uint32 {
	x, _ := s.members.Session(uint64(session))
	return uint32(min(max(x.Expiry, 0), lock.MaxLease+1))
}

// liveExpiryLevel is the level from which Apply limits a longer expiry time by the leases. Below it only the master does.
const liveExpiryLevel = 5

// raiseExpiry gives each node a longer expiry time.
func (s *State) raiseExpiry(expiry int64) {
	for _, n := range s.members.Nodes() {
		s.members.RaiseExpiry(n.Name, s.withinPin(n.Name, s.WithinLeases(n.Name, expiry)))
	}
}

// WithinLeases limits a raised expiry time to the node's shortest lease. If the entry with the raise is lost, a master still ends
// that lease on time, and the node must have given up its locks by then.
func (s *State) WithinLeases(node string, expiry int64) int64 {
	for _, l := range s.LeasesJoined(node) {
		expiry = min(expiry, int64(l.Time))
	}
	return expiry
}

// ExpiryOfLogin returns the expiry time for a login. One that is repeated raises that of its session.
func (s *State) ExpiryOfLogin(req *member.LoginRequest) int64 {
	expiry := s.withinPin(req.Node, req.Expiry)
	repeats := func(x *member.Session) bool { return x.LoginID == req.LoginID }
	if s.members.FirstSession(req.Node, repeats) != nil {
		return s.WithinLeases(req.Node, expiry)
	}
	return expiry
}
