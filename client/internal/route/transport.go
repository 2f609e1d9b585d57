package route

import (
	"net/url"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/transport"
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
)

func (l *Locator) withKeepalive(timeout time.Duration) grpc.DialOption {
	if l.cfg.Local { // a Unix socket cannot break unnoticed, and each check would wake the node daemon
		return grpc.EmptyDialOption{}
	}
	return grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: timeout, PermitWithoutStream: true})
}

// Connect returns a connection to one server. It connects when it is first used, and retries no calls:
// the numbers of the requests make that safe on a new stream.
func (l *Locator) Connect(w Way, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	cfg, addr := l.cfg, w.Addr
	if cfg.TLS == nil && !cfg.Local && !host.IsLoopback(addr) {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "server %s is not a loopback address, and Config.TLS is nil: set Config.TLS", addr)
	}
	creds := insecure.NewCredentials()
	if cfg.TLS != nil {
		creds = credentials.NewTLS(cfg.TLS)
	}

	options := []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(l.dial),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
		grpc.WithIdleTimeout(0),
		grpc.WithInitialWindowSize(windowBytes),
		grpc.WithInitialConnWindowSize(windowBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(transport.MaxReply)),
		l.withKeepalive(keepaliveTimeout),
		transport.WithRetry(l.Retry()),
	}
	if cfg.Intercept != nil {
		options = append(options, grpc.WithChainUnaryInterceptor(cfg.Intercept))
	}
	options = append(options, more...)
	if w.Forwards {
		options = append(options, transport.AllowForwarding()...)
	}
	if cfg.Local {
		return grpc.NewClient("passthrough:///"+url.PathEscape(addr), options...)
	}
	return transport.NewClient(l.inOrder(addr), options...)
}
