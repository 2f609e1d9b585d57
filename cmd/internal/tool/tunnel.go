package tool

import (
	"context"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/transport"
)

// tunnelLimit bounds the opening of a tunnel. It is below askLimit.
const tunnelLimit = 2 * time.Second

// Gateway is the remote address of a connection that passes through another lock server.
type Gateway struct{ Server }

// Network implements net.Addr.
func (Gateway) Network() string { return "tunnel" }

// gateways returns the servers through which s may be reached if it does not answer directly.
func (c *Cluster) gateways(s Server) (all []Server) {
	if s.Name == "" {
		return nil
	}
	for _, g := range slices.Concat(c.entrances, c.Servers) {
		known := slices.ContainsFunc(all, func(x Server) bool { return x.Address == g.Address })
		if !known && g.Name != s.Name && (c.credential != nil || host.IsLoopback(g.Address)) {
			all = append(all, g)
		}
	}
	return all
}

// tunnel is a connection to a lock server through another one.
type tunnel struct {
	net.Conn // one end of a pipe; the other is copied to and from the stream
	gateway  Gateway
	outer    *grpc.ClientConn
	copying  sync.WaitGroup
}

// RemoteAddr returns a Gateway.
func (t *tunnel) RemoteAddr() net.Addr { return t.gateway }

// Close also closes the connection to the gateway.
func (t *tunnel) Close() error {
	defer t.copying.Wait()
	_ = t.outer.Close()
	return t.Conn.Close()
}

// openTunnel connects to the server target through gateway. The error is ECONNREFUSED only if the gateway
// has found that nothing listens there.
func (c *Cluster) openTunnel(ctx context.Context, gateway Server, target string) (net.Conn, error) {
	creds := insecure.NewCredentials()
	if c.credential != nil {
		creds = toServer(c.credential, "") // a load balancer leads to any of them
	}
	outer, err := transport.NewClient(gateway.Address, grpc.WithTransportCredentials(creds), grpc.WithDisableServiceConfig())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, tunnelLimit)
	defer cancel()
	keep := context.AfterFunc(ctx, func() { _ = outer.Close() })

	stream, err := gulmv1.NewTunnelServiceClient(outer).Tunnel(context.Background())
	if err != nil {
		return nil, err
	}
	_ = stream.Send(&gulmv1.TunnelFrame{Server: target}) // Recv returns the reason
	switch first, err := stream.Recv(); {
	case err != nil:
		return nil, err
	case first.GetRefused():
		return nil, syscall.ECONNREFUSED
	case !keep():
		return nil, ctx.Err()
	}
	near, far := net.Pipe()
	t := &tunnel{Conn: near, gateway: Gateway{gateway}, outer: outer}
	t.copying.Go(func() { transport.SendFrames(stream.Send, far) })
	t.copying.Go(func() { transport.ReceiveFrames(far, stream.Recv) })
	return t, nil
}
