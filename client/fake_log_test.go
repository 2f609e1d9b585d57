package client

import (
	"slices"
	"time"

	"lock_gulmd/server/lock"
	"lock_gulmd/server/machine"
	"lock_gulmd/server/master"
	"lock_gulmd/server/member"
	"lock_gulmd/server/reason"
	"lock_gulmd/server/state"
)

// fakeTerm is the only term of a fakeCluster.
const fakeTerm = 1

// commit applies a command, and passes its results to the outboxes. The caller holds mu.
func (c *fakeCluster) commit(command state.Command) state.Result {
	index := c.state.Index() + 1
	result := c.state.Apply(index, time.Now().UnixMilli(), command)
	c.hub.Deliver(&machine.Applied{Index: index, Command: command, Result: result})
	return result
}

func (c *fakeCluster) mustCommit(command state.Command) {
	if err := master.Refused(c.commit(command).Reason, "%T", command); err != nil {
		c.tb.Error(err)
	}
}

// limitInFlight sets max_requests_in_flight, before any login.
func (c *fakeCluster) limitInFlight(most uint64) {
	c.mustCommit(state.BeginTerm{Term: fakeTerm, Server: "lk1", Limits: state.Limits{InFlight: most}})
}

func (c *fakeCluster) nodeID(node string) member.NodeID {
	n, _ := c.state.Members().Node(node)
	return member.NodeID{Node: node, Incarnation: n.Incarnation}
}

// expireNode expires a node.
func (c *fakeCluster) expireNode(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mustCommit(state.Expire{Term: fakeTerm, NodeID: c.nodeID(node), Seen: c.state.Index()})
}

// fence releases the locks of an expired node.
func (c *fakeCluster) fence(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mustCommit(state.FenceAcknowledged{Term: fakeTerm, NodeID: c.nodeID(node), Operator: "test"})
}

// endUnnoticed ends a session, but not its stream.
func (c *fakeCluster) endUnnoticed(number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.Apply(c.state.Index()+1, 0, state.Logout{Session: number})
}

// deny denies all queued requests for a resource with ErrTimedOut or ErrDeadlock.
func (c *fakeCluster) deny(name string, why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var locks []lock.LockState
	for r := range c.state.Locks().Walk {
		if string(r.Name) == name {
			locks = append(locks, r.Locks...)
		}
	}
	because := map[error]reason.Reason{ErrTimedOut: reason.TimedOut, ErrDeadlock: reason.Deadlock}[why]
	for _, l := range slices.Backward(locks) { // so that none is granted in between
		if l.Queue != lock.QueueGranted {
			c.mustCommit(state.Deny{Term: fakeTerm, Session: uint64(l.Session), Lock: l.ID, Reason: because})
		}
	}
}

// ended returns how many denials are not acknowledged.
func (c *fakeCluster) ended() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.state.Locks().Ended())
}

// left returns how many locks the servers have, in all queues.
func (c *fakeCluster) left() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for r := range c.state.Locks().Walk {
		n += len(r.Locks)
	}
	return n
}
