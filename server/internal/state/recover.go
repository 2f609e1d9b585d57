package state

import (
	"slices"
	"strings"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// Recovery says how a new cluster begins with the state of an old one; see Recover.
type Recovery struct {
	// Term is above all terms of the old cluster. The new one begins after it.
	Term uint64
	// Disks are those of the new cluster: one that is admitted, and new ones of other servers.
	Disks Disks
	// Nodes are those of the configuration. The others that the state knows are expired too, except Departed.
	Nodes []RecoveredNode
	// Unused are lock servers that take part and have found that nothing uses locks on their
	// machines. They are not expired.
	Unused []string
	// Departed are unlisted hosts without a fence method that were not logged in. They count as unknown: nothing could end their expiry.
	Departed []string
	// Operator is who asked for it, and Reason is recorded with each fence.
	Operator, Reason string
}

// RecoveredNode is a node of the configuration.
type RecoveredNode struct {
	Name   string
	Number member.Numbering
}

// Recover lets a new cluster begin with this state, after a majority of the disks of the old one
// was lost for good. It is no command, but the last change before the new log begins, at an index of
// its own. It opens a doubt, since the lost disks may have known more, and expires every node except Unused and Departed. What
// it cannot expire, such as a new node with the number of another one, the master expires later: the
// doubt does not end before that. Refused with Invalid if the cluster ID or the term is not new.
func (s *State) Recover(index uint64, stamp int64, c Recovery) reason.Reason {
	if c.Disks.Cluster == "" || c.Disks.Cluster == s.disks.Cluster || c.Term <= s.term || c.Operator == "" || index <= s.index {
		return reason.Invalid
	}
	s.begin(index, stamp)
	s.recover(c, index, stamp)
	s.finish(index, stamp, &Result{})
	return reason.None
}

// lostNumbers is more than the tokens, or sessions, that the lost disks can know and this state does not.
const lostNumbers = 1 << 32

// RecoveryTerm returns the term for the Recovery of this state: the given one, which is the time in
// milliseconds as for a doubt, or a later one. It is no later than necessary, since it must be below
// the one of a later recovery that begins with an older state. Only if the clock is known to be wrong do the
// tokens of the new cluster build on those that this state has.
func (s *State) RecoveryTerm(clock uint64) uint64 {
	term := max(clock, s.term+1, s.doubt.Term+1)
	known := max(s.locks.Counters().Token, s.members.LastSession())
	if term*numbersPerTerm > known {
		return term
	}
	return (known+lostNumbers)/numbersPerTerm + 1
}

func (s *State) recover(c Recovery, index uint64, stamp int64) {
	s.note(Event{Kind: ClusterRecovered, By: c.Operator, Text: c.Reason})
	s.openDoubt(OpenDoubt{Term: c.Term}, index, stamp)
	s.doubt.Former = true
	s.doubt.FormerServers = nil
	for _, d := range slices.Concat(s.disks.Admitted, c.Disks.Admitted) {
		s.doubt.FormerServers = append(s.doubt.FormerServers, d.Server)
	}
	slices.Sort(s.doubt.FormerServers)
	s.doubt.FormerServers = slices.Compact(s.doubt.FormerServers)
	s.disks = c.Disks.Clone()
	s.left, s.booted = nil, ClusterBoot{} // the lost disks may have refuted it
	s.dropPins()
	if s.lease > 0 {
		s.recoverLeases(&c, index, stamp)
		return
	}

	nodes := slices.Clone(c.Nodes)
	for _, n := range s.members.Nodes() {
		if !slices.Contains(c.Departed, n.Name) {
			nodes = append(nodes, RecoveredNode{Name: n.Name})
		}
	}
	slices.SortStableFunc(nodes, func(a, b RecoveredNode) int { return strings.Compare(a.Name, b.Name) })
	nodes = slices.CompactFunc(nodes, func(a, b RecoveredNode) bool { return a.Name == b.Name })

	for _, n := range nodes {
		if slices.Contains(c.Unused, n.Name) && !s.UsesLocks(n.Name) {
			s.spareServer(n.Name, c.Reason, stamp)
			continue
		}
		s.expireRecovered(n, &c, index, stamp)
	}
}

// UsesLocks reports whether a node is known to have used locks: it has a session other than that of its lock
// server, or has left locks that wait for its fence. Sessions that stand for what may be lost do not count.
func (s *State) UsesLocks(node string) bool {
	return s.members.FirstSession(node, func(x *member.Session) bool {
		return !x.Flags.Has(member.Server) && x.LoginID != forgottenLogin()
	}) != nil || s.retained.Awaits(node, retained.Blocked)
}

// spareServer ends the incarnation of a machine that runs a lock server and nothing that uses locks:
// it enters the new cluster like a new one.
func (s *State) spareServer(server, why string, stamp int64) {
	n, _ := s.members.Node(server)
	if n.State == member.Expired {
		s.settleFence(s.term, member.NodeID{Node: server, Incarnation: n.Incarnation}, member.FenceSucceeded, why, stamp)
		return
	}
	s.dropServer(server, stamp)
	s.settleDoubt(server)
}

// expireRecovered expires a node in any state.
func (s *State) expireRecovered(node RecoveredNode, c *Recovery, index uint64, stamp int64) {
	n, _ := s.members.Node(node.Name)
	id := member.NodeID{Node: node.Name, Incarnation: n.Incarnation}
	if n.State == member.Expired {
		s.members.NoteOperator(id, c.Operator)
		s.members.NoteAlive(id, true)
		return
	}
	if n.State != member.LoggedIn {
		if n.Number != 0 {
			node.Number = member.Numbering{} // it keeps the one that it has
		}
		s.members.Release(id) // what may still cut the node off does no harm before its next fence
		var why reason.Reason
		if id, why = s.enterForgotten(node.Name, node.Number, index, stamp); why != reason.None {
			return
		}
	}
	s.expire(Expire{Term: s.term, NodeID: id, Seen: index, Reason: c.Reason, Operator: c.Operator, Heard: s.clock, Alive: true}, index, stamp)
}
