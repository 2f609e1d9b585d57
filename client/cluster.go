package client

import (
	"context"
	"iter"
	"time"

	"lock_gulmd/client/internal/session"
)

// NodeState is the state of a node of the cluster, as the lock servers know it.
type NodeState int32

const (
	// NodeLoggedOut: no process of the node is logged in.
	NodeLoggedOut NodeState = NodeState(session.NodeLoggedOut)
	// NodeLoggedIn: the node uses locks.
	NodeLoggedIn NodeState = NodeState(session.NodeLoggedIn)
	// NodeExpired: the node has failed and is not fenced yet. Its locks are retained.
	NodeExpired NodeState = NodeState(session.NodeExpired)
	// NodeFenced: the node has failed, and its fence has succeeded.
	NodeFenced NodeState = NodeState(session.NodeFenced)
)

// String returns the state for display.
func (s NodeState) String() string { return session.NodeState(s).String() }

// NodeInfo is a node of the cluster.
type NodeInfo struct {
	Name string
	// Number is the node's own, which never changes, from 1; 0 before its first login.
	Number int
	// Addresses are the IP addresses for lock traffic, one for each network.
	Addresses []string
	State     NodeState
	// Since is when the state began, by the clock of a lock server.
	Since time.Time
	// Incarnation counts the logins of the node after a logout, a boot or a fence.
	Incarnation uint64
	// Fence is the pending or newest fence, nil if there was none.
	Fence *FenceInfo
}

// FenceInfo is a fence of a node.
type FenceInfo struct {
	Incarnation uint64
	// Reason is why the node was expired, Since when.
	Reason string
	Since  time.Time
	// By is the method and device that succeeded, or the operator who acknowledged the failure; "" while
	// the fence is pending.
	By string
}

// Nodes returns all nodes of the cluster by name, whether they are logged in or not. It waits for a master
// until ctx ends.
func (n *Node) Nodes(ctx context.Context) ([]NodeInfo, error) {
	nodes, err := n.engine().Nodes(ctx)
	return each(nodes, nodeInfoOf), err
}

// Members returns the nodes of which a process has joined the lockspace. It waits for a master until ctx
// ends.
func (ls *Lockspace) Members(ctx context.Context) ([]NodeInfo, error) {
	nodes, err := ls.engine().Members(ctx)
	return each(nodes, nodeInfoOf), err
}

// WatchNodes returns all nodes of the cluster, and then each that changes, until ctx or the session ends:
// the last error says why. After a change of the master all nodes come again. A loop that is slow may miss
// states in between, never the newest one.
func (n *Node) WatchNodes(ctx context.Context) iter.Seq2[NodeInfo, error] {
	return eachOfSeq(n.engine().WatchNodes(ctx), nodeInfoOf)
}

// Servers returns the addresses of the lock servers that the node knows: those of Config.Servers, and those that servers
// have named. Behind a node daemon it returns the socket.
func (n *Node) Servers() []string { return n.engine().Servers() }

// Cluster returns the name of the cluster.
func (n *Node) Cluster() string { return n.engine().Cluster() }

// FenceStops reports whether every fence method of this node stops the machine. If so, no process here runs
// on when a lock under PolicyFence has gone to another node, even while the lock is in doubt. The answer
// changes with the configuration. It waits for a
// master until ctx ends.
func (n *Node) FenceStops(ctx context.Context) (stops bool, err error) {
	return n.engine().FenceStops(ctx)
}
