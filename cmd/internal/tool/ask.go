package tool

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

const (
	// askLimit is the timeout for one of several servers, so that one that hangs
	// leaves time for the others.
	askLimit = 3 * time.Second
	// relayedLimit replaces it behind the node daemon, which hides the round trip. It allows for four of a second each, and fits
	// twice into DefaultTimeout.
	relayedLimit = 4500 * time.Millisecond
	// askParallel is how many servers are asked at once.
	askParallel = 8
)

// errHungUp is what becomes of an unencrypted call to a server that uses TLS.
var errHungUp = errors.New("it closed the connection; if it requires certificates, give --tls-cert, --tls-key and --tls-ca")

// Unreachable is the error of a call that a server did not answer.
type Unreachable struct {
	// Server is the called one.
	Server Server
	// Why is the reason without names.
	Why error
	// Doubtful reports whether the server may have carried out the call. If false, the
	// call did not reach it.
	Doubtful bool
}

// Error names the server and the reason.
func (u *Unreachable) Error() string {
	return fmt.Sprintf("lock server %s is unreachable: %v", u.Server.described(), u.Why)
}

// Unwrap returns gulmerr.ErrUnavailable and the reason.
func (u *Unreachable) Unwrap() []error { return []error{gulmerr.ErrUnavailable, u.Why} }

// Ask opens a connection to one server, through another one if it must, makes the call on it, and closes it. Its
// error is an *Unreachable if there was no answer, else the server's refusal, for
// errors.Is. Ask may be called from several goroutines.
func (c *Cluster) Ask(ctx context.Context, s Server, call func(context.Context, *grpc.ClientConn) error) error {
	if err := c.mayAsk(s); err != nil {
		return err
	}
	call = withTimeoutError(call)
	if c.socket != "" {
		return c.askRelayed(ctx, s, call)
	}

	d := &dialer{cluster: c, server: s, plain: c.credential == nil, gateways: map[string]Server{}}
	d.measured = func(roundTrip time.Duration) { noteRoundTrip(ctx, roundTrip) }
	paths := s.Address
	for i, g := range c.gateways(s) {
		path := fmt.Sprint("gateway-", i)
		paths, d.gateways[path] = paths+","+path, g
	}
	if host, names := c.unknownName(s); host != "" {
		d.meant = ccs.DidYouMean(host, names)
	}
	creds := insecure.NewCredentials()
	if c.credential != nil {
		creds = &watchedHandshake{toServer(c.credential, s.Name), d.note}
	}
	conn, err := transport.NewClient(paths,
		grpc.WithTransportCredentials(creds), grpc.WithContextDialer(d.dial),
		grpc.WithDisableServiceConfig(), grpc.WithDisableRetry(), grpc.WithChainUnaryInterceptor(repairRequest, c.watchContact(s)),
	)
	if err != nil {
		return fmt.Errorf("lock server %s: %w", s.described(), err)
	}
	defer conn.Close()

	start := time.Now()
	return d.explain(call(ctx, conn), start)
}

// repairRequest makes the texts of a request valid: an operator's reason, name or host may have
// been typed or stored in another encoding than UTF-8.
func repairRequest(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if m, ok := req.(proto.Message); ok {
		transport.RepairTexts(m)
	}
	return call(ctx, method, req, reply, conn, options...)
}

// dialer opens the connections of one Ask and keeps the error if that fails: gRPC
// itself only says that a server is unavailable.
type dialer struct {
	cluster *Cluster
	server  Server
	plain   bool
	// gateways has the paths that are tunnels, by the names that stand for their addresses.
	gateways map[string]Server
	// meant names the server that was probably meant, for the case that there is no such host.
	meant string
	// measured gets the time that a TCP connection has taken.
	measured func(time.Duration)

	mu sync.Mutex
	// connected: a call may have reached the server. Until then failed is the error of the newest attempt.
	connected bool
	failed    error
}

// dial opens a TCP connection or a tunnel.
func (d *dialer) dial(ctx context.Context, address string) (conn net.Conn, err error) {
	if gateway, ok := d.gateways[address]; ok {
		conn, err = d.cluster.openTunnel(ctx, gateway, d.server.Name)
		if err != nil && !errors.Is(err, syscall.ECONNREFUSED) {
			// It says nothing about this server, and gRPC would take a wrapped status for that of the call.
			return nil, fmt.Errorf("no tunnel through %v: %v", gateway, err)
		}
	} else {
		began := time.Now()
		if conn, err = new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
			d.measured(time.Since(began))
		}
	}
	if err != nil || d.plain { // else the handshake decides
		d.note(err)
	}
	return conn, err
}

// note notes how an attempt to connect has ended. One of several addresses is enough.
func (d *dialer) note(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.connected = d.connected || err == nil; d.connected {
		err = nil
	}
	d.failed = err
}

// explain turns the error of a call that began at start into an *Unreachable if the
// server gave no answer. Other errors are returned as they are.
func (d *dialer) explain(err error, start time.Time) error {
	if err == nil {
		return nil
	}
	err = gulmerr.FromStatus(err)
	late := errors.Is(err, context.DeadlineExceeded)
	broken := errors.Is(err, gulmerr.ErrUnavailable) && !isAnswer(err)
	if !late && !broken {
		return err
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	lost := &Unreachable{Server: d.server, Why: err, Doubtful: true}
	switch {
	case d.failed != nil:
		lost.Why = withoutAddress(d.failed)
		lost.Doubtful = false
		if unknown := (*net.DNSError)(nil); errors.As(d.failed, &unknown) {
			lost.Why = fmt.Errorf("%w%s", lost.Why, d.meant)
		}
	case late:
		lost.Why = fmt.Errorf("no answer within %v", time.Since(start).Round(100*time.Millisecond))
	case d.plain:
		lost.Why = errHungUp
	}
	return lost
}

// isAnswer reports whether a lock server itself returned the error, and not gRPC.
func isAnswer(err error) bool { return len(status.Convert(err).Details()) > 0 }

// withoutAddress returns the innermost reason of a network error, since the caller
// names the server.
func withoutAddress(err error) error {
	var op *net.OpError
	if errors.As(err, &op) {
		err = op.Err
	}
	var sys *os.SyscallError
	if errors.As(err, &sys) {
		err = sys.Err
	}
	return err
}

// Each calls visit for all servers in parallel, each with a timeout of its own within
// ctx, and waits for all. visit also gets the index of the server; it must not use data
// of other calls.
func (c *Cluster) Each(ctx context.Context, servers []Server, visit func(ctx context.Context, i int, s Server)) {
	limit := askLimit
	if c.socket != "" {
		limit = relayedLimit
	}
	var group errgroup.Group
	group.SetLimit(askParallel)
	for i, s := range servers {
		group.Go(func() error {
			ctx, cancel := withPatience(ctx, limit)
			defer cancel()
			visit(ctx, i, s)
			return nil
		})
	}
	_ = group.Wait() // visits return no errors
}

// Status asks one server for its status.
func (c *Cluster) Status(ctx context.Context, s Server, options ...grpc.CallOption) (*gulmv1.StatusReply, error) {
	var reply *gulmv1.StatusReply
	err := c.Ask(ctx, s, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewAdminServiceClient(conn).Status(ctx, &gulmv1.StatusRequest{}, options...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return reply, nil
}
