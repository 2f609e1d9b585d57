package client

import (
	"context"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// FenceStops reports whether every fence method of this node stops the machine. If so, no process here runs
// on when a lock under PolicyFence has gone to another node, even while the lock is in doubt. The answer
// changes with the configuration, and is false with lock servers that are too old to know. It waits for a
// master until ctx ends.
func (n *Node) FenceStops(ctx context.Context) (stops bool, err error) {
	err = n.askMaster(ctx, "ask for the fence methods", func(ctx context.Context, conn *grpc.ClientConn) error {
		reply, err := gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{FenceOf: n.Name()})
		stops = reply.GetFenceStops()
		return err
	})
	return stops, err
}

// DaemonListens reports whether the node daemon of a local program accepts connections. One whose session
// has ended does not, until it has logged in again; until then the program only finds its locks in doubt.
// It is false for a session without a node daemon.
func (n *Node) DaemonListens(ctx context.Context) bool {
	if !n.cfg.local {
		return false
	}
	conn, err := n.cfg.Dialer(ctx, n.cfg.Socket)
	return err == nil && conn.Close() == nil
}
