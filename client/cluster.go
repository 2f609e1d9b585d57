package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// NodeState is the state of a node of the cluster, as the lock servers know it.
type NodeState int32

const (
	// NodeLoggedOut: no process of the node is logged in.
	NodeLoggedOut NodeState = NodeState(gulmv1.NodeState_NODE_STATE_LOGGED_OUT)
	// NodeLoggedIn: the node uses locks.
	NodeLoggedIn NodeState = NodeState(gulmv1.NodeState_NODE_STATE_LOGGED_IN)
	// NodeExpired: the node has failed and is not fenced yet. Its locks are retained.
	NodeExpired NodeState = NodeState(gulmv1.NodeState_NODE_STATE_EXPIRED)
	// NodeFenced: the node has failed, and its fence has succeeded.
	NodeFenced NodeState = NodeState(gulmv1.NodeState_NODE_STATE_FENCED)
)

// nodeStateNames is indexed by NodeState.
var nodeStateNames = [...]string{"logged out", "logged in", "expired", "fenced"}

// String returns the state for display.
func (s NodeState) String() string {
	if s >= 0 && int(s) < len(nodeStateNames) {
		return nodeStateNames[s]
	}
	return fmt.Sprintf("NodeState(%d)", int32(s))
}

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

// nodeInfo translates a node.
func nodeInfo(n *gulmv1.Node) NodeInfo {
	info := NodeInfo{
		Name: n.GetName(), Number: int(n.GetNumber()), State: NodeState(n.GetState()),
		Incarnation: n.GetIncarnation(), Since: time.UnixMilli(n.GetSinceMs()),
	}
	if n.GetAddress() != "" {
		info.Addresses = host.SplitEndpoint(n.GetAddress())
	}
	if f := n.GetFence(); f != nil {
		info.Fence = &FenceInfo{Incarnation: f.GetIncarnation(), Reason: f.GetReason(), Since: time.UnixMilli(f.GetWantedMs()), By: f.GetBy()}
	}
	return info
}

// Nodes returns all nodes of the cluster by name, whether they are logged in or not. It waits for a master
// until ctx ends.
func (n *Node) Nodes(ctx context.Context) ([]NodeInfo, error) {
	return n.listNodes(ctx, &gulmv1.NodesRequest{})
}

// Members returns the nodes of which a process has joined the lockspace. It waits for a master until ctx
// ends.
func (ls *Lockspace) Members(ctx context.Context) ([]NodeInfo, error) {
	return ls.node.listNodes(ctx, &gulmv1.NodesRequest{Lockspace: []byte(ls.name)})
}

func (n *Node) listNodes(ctx context.Context, req *gulmv1.NodesRequest) (list []NodeInfo, err error) {
	err = n.core.AskMaster(ctx, "list nodes", func(ctx context.Context, conn *grpc.ClientConn) error {
		reply, err := gulmv1.NewCoreServiceClient(conn).Nodes(ctx, req)
		list = nil
		for _, node := range reply.GetNodes() {
			list = append(list, nodeInfo(node))
		}
		return err
	})
	return list, err
}

// WatchNodes returns all nodes of the cluster, and then each that changes, until ctx or the session ends:
// the last error says why. After a change of the master all nodes come again. A loop that is slow may miss
// states in between, never the newest one.
func (n *Node) WatchNodes(ctx context.Context) iter.Seq2[NodeInfo, error] {
	return func(yield func(NodeInfo, error) bool) {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer context.AfterFunc(n.core.Context(), func() { cancel(n.Err()) })()

		r, pause := route.Route{Next: route.Way{Addr: n.Master(), Forwards: true}}, route.Pauses{Min: n.cfg.PauseMin, Max: n.cfg.PauseMax}
		search := n.core.Servers.NewSearch()
		defer search.Reset()
		for {
			link, err := search.Choose(ctx, &r)
			if err == nil {
				// A watch has no heartbeats, so it needs a connection with a short keepalive.
				w := link.Way
				link.Release()
				search.Reset()
				err = n.watchOn(ctx, w, func(info NodeInfo) bool {
					pause.Reset()
					return yield(info, nil)
				})
				if errors.Is(err, errStopped) {
					return
				}
				n.core.Servers.AfterFailure(&r, w, err)
			}
			if ctx.Err() == nil && (route.IsTemporary(err) || errors.Is(err, ErrLimit)) && pause.Wait(ctx) {
				continue
			}
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			yield(NodeInfo{}, fmt.Errorf("watch nodes: %w", err))
			return
		}
	}
}

// errStopped: the loop over WatchNodes has ended.
var errStopped = errors.New("the caller needs no more nodes")

// watchOn passes on the nodes that a server sends until its stream ends, or handle returns false.
func (n *Node) watchOn(ctx context.Context, w route.Way, handle func(NodeInfo) bool) error {
	conn, err := n.core.Servers.Connect(w)
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := gulmv1.NewCoreServiceClient(conn).Watch(ctx, &gulmv1.WatchRequest{})
	if err != nil {
		return gulmerr.FromStatus(err)
	}
	last := map[string]*gulmv1.Node{}
	for {
		reply, err := stream.Recv()
		if err != nil {
			return gulmerr.FromStatus(err)
		}
		node := reply.GetNode()
		before, known := last[node.GetName()]
		last[node.GetName()] = node
		// The server sends the newest state for each change, also for one that NodeInfo does not show.
		if known && reflect.DeepEqual(nodeInfo(before), nodeInfo(node)) {
			continue
		}
		if !handle(nodeInfo(node)) {
			return errStopped
		}
	}
}

// Servers returns the addresses of the lock servers that the node knows: those of Config.Servers, and those that servers
// have named. Behind a node daemon it returns the socket.
func (n *Node) Servers() []string { return n.core.Servers.Known() }

// Cluster returns the name of the cluster.
func (n *Node) Cluster() string { return n.core.Config().Cluster }

// FenceStops reports whether every fence method of this node stops the machine. If so, no process here runs
// on when a lock under PolicyFence has gone to another node, even while the lock is lost. The answer
// changes with the configuration. It waits for a
// master until ctx ends.
func (n *Node) FenceStops(ctx context.Context) (stops bool, err error) {
	err = n.core.AskMaster(ctx, "ask for the fence methods", func(ctx context.Context, conn *grpc.ClientConn) error {
		reply, err := gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{FenceOf: n.Name()})
		stops = reply.GetFenceStops()
		return err
	})
	return stops, err
}
