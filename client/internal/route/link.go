package route

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

// unknownExpiry stands in for the expiry time on a connection that is opened before the login.
const unknownExpiry = time.Minute

// Link is a way to the master and a connection on it. One connection serves the search, the login, the stream and the logout:
// another one would cost three round trips, and a firewall may pass only those that are established.
type Link struct {
	Way
	*connection
	// Took is how long the server needed to answer the search, 0 if it was not asked.
	Took time.Duration
}

// connection is closed when its last user has released it.
type connection struct {
	Conn *grpc.ClientConn
	// users never rises again from 0.
	users atomic.Int32
	// forwards is Way.Forwards of its newest Link.
	forwards atomic.Bool
}

// open returns a connection with one user.
func (l *Locator) open(addr string) (*connection, error) {
	c := &connection{}
	c.users.Store(1)
	var err error
	c.Conn, err = l.Connect(Way{Addr: addr}, grpc.WithUnaryInterceptor(c.call), grpc.WithStreamInterceptor(c.stream),
		l.withKeepalive(max(keepaliveTimeout, cmp.Or(l.Expiry(), unknownExpiry))))
	return c, err
}

// Release ends one use of the connection.
func (c *connection) Release() {
	if c.users.Add(-1) == 0 {
		_ = c.Conn.Close()
	}
}

// share adds a user, unless the connection is closed.
func (c *connection) share() bool {
	for n := c.users.Load(); n > 0; n = c.users.Load() {
		if c.users.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

func (c *connection) context(ctx context.Context) context.Context {
	if c.forwards.Load() {
		return transport.AllowForwardedCall(ctx)
	}
	return ctx
}

func (c *connection) call(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return invoke(c.context(ctx), method, req, reply, conn, opts...)
}

func (c *connection) stream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return open(c.context(ctx), desc, conn, method, opts...)
}

// SetAttached records the link of the session's stream, nil for none.
func (l *Locator) SetAttached(link *Link) { l.attached.Store(link) }

// CallAttached makes a call on the connection of the session's stream. Without one the error is gulmerr.ErrUnavailable.
func (l *Locator) CallAttached(call func(*grpc.ClientConn) error) error {
	link := l.Attached()
	if link == nil || !link.share() {
		return gulmerr.ErrUnavailable
	}
	defer link.Release()
	return gulmerr.FromStatus(call(link.Conn))
}

// Attached returns what SetAttached has recorded.
func (l *Locator) Attached() *Link { return l.attached.Load() }
