package rpc

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/transport"
)

const (
	// maxTunnels bounds the tunnels of admins, and separately those of all others, who must not keep an operator out.
	// The target counts them as connections from this server's address.
	maxTunnels = 16
	// reservedTunnels are open to each certificate even when the others have taken all.
	reservedTunnels = 1
	// tunnelDialTimeout is for each address of the target.
	tunnelDialTimeout = time.Second
)

// tunnels counts the open tunnels.
type tunnels struct {
	mu                 sync.Mutex
	ofAdmins, ofOthers int
	// ofCaller has no 0.
	ofCaller map[string]int
}

// begin counts a tunnel until end is called once. It reports false beyond the limit.
func (t *tunnels) begin(caller string, admin bool) (end func(), ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	open := &t.ofOthers
	if admin {
		open = &t.ofAdmins
	}
	if *open >= maxTunnels && t.ofCaller[caller] >= reservedTunnels {
		return nil, false
	}
	if t.ofCaller == nil {
		t.ofCaller = map[string]int{}
	}
	*open++
	t.ofCaller[caller]++
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		*open--
		if t.ofCaller[caller]--; t.ofCaller[caller] == 0 {
			delete(t.ofCaller, caller)
		}
	}, true
}

// Tunnel connects its caller to the core port of a lock server. Admin calls are not forwarded as those of nodes are,
// since a server's certificate would then speak for operators (S8).
func (e *Edge) Tunnel(stream grpc.BidiStreamingServer[gulmv1.TunnelFrame, gulmv1.TunnelFrame]) error {
	ctx := stream.Context()
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	admin := caller(ctx).Role == identity.Admin
	end, ok := e.tunnels.begin(caller(ctx).String(), admin)
	if !ok {
		return gulmerr.New(gulmerr.ErrLimit, "lock server %s has %d tunnels already", e.cfg.Server, maxTunnels)
	}
	defer end()

	conn, err := e.dialServer(ctx, first.GetServer())
	if errors.Is(err, syscall.ECONNREFUSED) {
		return stream.Send(&gulmv1.TunnelFrame{Refused: true})
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if admin { // the target records this server's address
		e.log.Info("tunnel opened", "audit", true, "server", e.cfg.Server, "caller", caller(ctx).String(), "address", callerAddress(ctx), "peer", first.GetServer())
	}
	if err := stream.Send(&gulmv1.TunnelFrame{}); err != nil {
		return err
	}
	e.readers.Go(func() { transport.ReceiveFrames(conn, stream.Recv) })
	transport.SendFrames(stream.Send, conn)
	return nil
}

// dialServer connects to the first address of a lock server that answers.
func (e *Edge) dialServer(ctx context.Context, name string) (conn net.Conn, err error) {
	servers := e.cfg.Addresses.Servers(e.cfg.Cluster())
	i := slices.IndexFunc(servers, func(s ccs.Server) bool { return s.Name == name })
	if i < 0 {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "%q is not a lock server", clip(name))
	}
	for _, address := range host.SplitEndpoint(e.cfg.Addresses.Paths(servers[i])) {
		ctx, cancel := context.WithTimeout(ctx, tunnelDialTimeout)
		if e.cfg.Dial != nil {
			conn, err = e.cfg.Dial(ctx, address)
		} else {
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
		}
		cancel()
		if err == nil {
			return conn, nil
		}
	}
	return nil, errors.Join(gulmerr.ErrUnavailable, err)
}
