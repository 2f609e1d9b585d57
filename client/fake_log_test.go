package client

import (
	"slices"
	"time"

	"lock_gulmd/server/servertest"
)

// fakeTerm is the only term of a fakeCluster.
const fakeTerm = 1

// commit applies a command, and passes its results to the outboxes. The caller holds mu.
func (c *fakeCluster) commit(command servertest.StateCommand) servertest.StateResult {
	index := c.state.Index() + 1
	result := c.state.Apply(index, time.Now().UnixMilli(), command)
	c.hub.Deliver(&servertest.MachineApplied{Index: index, Command: command, Result: result})
	return result
}

func (c *fakeCluster) mustCommit(command servertest.StateCommand) {
	if err := servertest.MasterRefused(c.commit(command).Reason, "%T", command); err != nil {
		c.tb.Error(err)
	}
}

// limitInFlight sets max_requests_in_flight, before any login.
func (c *fakeCluster) limitInFlight(most uint64) {
	c.mustCommit(servertest.StateBeginTerm{Term: fakeTerm, Server: "lk1", Limits: servertest.StateLimits{InFlight: most}})
}

func (c *fakeCluster) nodeID(node string) servertest.MemberNodeID {
	n, _ := c.state.Members().Node(node)
	return servertest.MemberNodeID{Node: node, Incarnation: n.Incarnation}
}

// expireNode expires a node.
func (c *fakeCluster) expireNode(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mustCommit(servertest.StateExpire{Term: fakeTerm, NodeID: c.nodeID(node), Seen: c.state.Index()})
}

// fence releases the locks of an expired node.
func (c *fakeCluster) fence(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mustCommit(servertest.StateFenceAcknowledged{Term: fakeTerm, NodeID: c.nodeID(node), Operator: "test"})
}

// endUnnoticed ends a session, but not its stream.
func (c *fakeCluster) endUnnoticed(number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.Apply(c.state.Index()+1, 0, servertest.StateLogout{Session: number})
}

// deny denies all queued requests for a resource with ErrTimedOut or ErrDeadlock.
func (c *fakeCluster) deny(name string, why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var locks []servertest.LockLockState
	for r := range c.state.Locks().Walk {
		if string(r.Name) == name {
			locks = append(locks, r.Locks...)
		}
	}
	because := map[error]servertest.Reason{ErrTimedOut: servertest.ReasonTimedOut, ErrDeadlock: servertest.ReasonDeadlock}[why]
	for _, l := range slices.Backward(locks) { // so that none is granted in between
		if l.Queue != servertest.LockQueueGranted {
			c.mustCommit(servertest.StateDeny{Term: fakeTerm, Session: uint64(l.Session), Lock: l.ID, Reason: because})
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
