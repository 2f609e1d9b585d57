package client

import (
	"net/url"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"lock_gulmd/proto/dial"
	"lock_gulmd/proto/endpoint"
	"lock_gulmd/proto/forward"
	"lock_gulmd/proto/gulmerr"
)

// Settings of connections.
const (
	// windowBytes is the flow-control window of a stream and of a connection. A fixed one does not depend
	// on gRPC's measurements.
	windowBytes = 1 << 20
	// keepaliveTime is the silence after which gRPC checks the connection, to release what a broken one
	// holds. The servers allow a check every 5 seconds. Heartbeats decide about the session.
	keepaliveTime = 10 * time.Second
	// keepaliveTimeout is how long such a check may take. gRPC also makes it the TCP_USER_TIMEOUT.
	keepaliveTimeout = 5 * time.Second
	// connectTimeout bounds one attempt to connect while there is no session.
	connectTimeout = 2 * time.Second
)

// connect returns a connection to one server. It connects when it is first used, and retries no calls:
// the numbers of the requests make that safe on a new stream.
func (l *locator) connect(w way) (*grpc.ClientConn, error) {
	cfg, addr := l.cfg, w.addr
	if cfg.TLS == nil && !cfg.local && !endpoint.IsLoopback(addr) {
		return nil, gulmerr.New(ErrInvalid, "server %s is not a loopback address, and Config.TLS is nil: set Config.TLS", addr)
	}
	creds := insecure.NewCredentials()
	if cfg.TLS != nil {
		creds = credentials.NewTLS(cfg.TLS)
	}

	options := []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(cfg.Dialer),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
		grpc.WithIdleTimeout(0),
		grpc.WithInitialWindowSize(windowBytes),
		grpc.WithInitialConnWindowSize(windowBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(dial.MaxReply)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: keepaliveTime, Timeout: keepaliveTimeout, PermitWithoutStream: true,
		}),
		dial.WithRetry(cfg.retry(time.Duration(l.expiry.Load()))),
	}
	if w.forwards {
		options = append(options, forward.Allow()...)
	}
	if cfg.local {
		return grpc.NewClient("passthrough:///"+url.PathEscape(addr), options...)
	}
	return dial.NewClient(l.inOrder(addr), options...)
}

// Connect returns a connection to a lock server, with the settings of the node's own one, for calls that
// this package does not make. The server may forward them to the master. The caller closes the connection.
func (n *Node) Connect(addr string) (*grpc.ClientConn, error) {
	return n.servers.connect(way{addr, true})
}

// ConnectDirect is Connect for calls that the server itself is to answer, even if it is not the master.
func (n *Node) ConnectDirect(addr string) (*grpc.ClientConn, error) {
	return n.servers.connect(way{addr, false})
}

// Servers returns the addresses of the lock servers that the node knows: those of Config.Servers, and those that servers
// have named. Behind a node daemon it returns the socket.
func (n *Node) Servers() []string { return n.servers.known() }

// Cluster returns the name of the cluster.
func (n *Node) Cluster() string { return n.cfg.Cluster }
