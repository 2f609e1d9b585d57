package state

import (
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// policies says under which policies a node has joined lockspaces or left locks, and whether
// it is a lock server.
type policies struct {
	under  [retained.Policies]bool
	server bool
}

// leaseOnly reports whether the end of leases is all that a failure of the node waits for.
func (p *policies) leaseOnly() bool {
	return p.under[retained.PolicyLease] && !p.under[retained.PolicyFence] && !p.under[retained.PolicyManual] && !p.server
}

func (s *State) policiesOf(node string) policies {
	var p policies
	for x := range s.members.SessionsOf(node) {
		p.server = p.server || x.Flags.Has(member.Server)
		for sp := range s.locks.Spaces(lock.Session(x.Number)) {
			p.under[sp.Policy] = true
		}
	}
	for e := range s.retained.Of(node) {
		if e.Until != retained.Hold || s.Level() < FencingHoldLevel { // a hold ends by itself, whatever happens to the node
			p.under[e.Policy] = true
		}
	}
	return p
}

// Unfenced reports whether nothing of a node, once it is expired, would wait for more
// than the time: its machine is not touched. Such a node is expired also while fencing is
// paused.
func (s *State) Unfenced(node string) bool {
	if s.requiresFence(node) {
		return false
	}
	p := s.policiesOf(node)
	return s.needsNoFence(node) || p.leaseOnly()
}

// isUnfencedHost reports whether a node has logged in as a machine that may only have leases.
func (s *State) isUnfencedHost(node string) bool {
	return s.members.FirstSession(node, func(x *member.Session) bool { return x.Flags.Has(member.Unfenced) }) != nil
}

// needsNoFence reports whether it was decided that a node is not fenced: for the whole cluster, or at its present expiry.
func (s *State) needsNoFence(node string) bool {
	n, _ := s.members.Node(node)
	return s.lease > 0 || n.State == member.Expired && n.Fence.LeasesOnly
}

// NeedsAgents reports whether a node, if it is expired, is to be fenced by agents:
// not if all that it took part in waits for something else.
func (s *State) NeedsAgents(node string) bool {
	if s.needsNoFence(node) {
		return false
	}
	if s.requiresFence(node) {
		return true
	}
	p := s.policiesOf(node)
	return p.under[retained.PolicyFence] || p.server || !p.under[retained.PolicyManual] && !p.under[retained.PolicyLease]
}

// NeedsOperator reports whether an operator has to acknowledge that the failed incarnation of a
// node is gone, whether or not its fence has succeeded: retained locks wait for that, or the
// access of the node to its storage.
func (s *State) NeedsOperator(node string) bool {
	n, _ := s.members.Node(node)
	if s.waitsForOperator(node) || n.CutOff() {
		return true
	}
	return n.State == member.Expired && !n.Fence.LeasesOnly && s.policiesOf(node).under[retained.PolicyManual]
}

// RetainedBy counts the locks and byte ranges that a node left and that wait for at least one
// of some conditions.
func (s *State) RetainedBy(node string, conditions retained.Condition) (n uint64) {
	for e := range s.retained.Of(node) {
		if e.Until&conditions != 0 {
			n += uint64(s.locks.HeldByEntry(e.Number))
		}
	}
	return n
}
