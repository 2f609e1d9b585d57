package web

import (
	"bytes"
	"cmp"
	"context"
	"net"
	"net/http"

	"lock_gulmd/proto/transport"
)

const (
	// maxConnections bounds the connections for which no page is being made: a browser keeps up to six.
	maxConnections = 256
	// pageTurns is for how many requests one page is made at a time.
	pageTurns = 8
	// sendBuffer bounds what the kernel keeps for a caller that does not read.
	sendBuffer = 64 << 10
)

// caller is a connection to the port. It is in the lobby, where a newer one can displace it, except while its page is made.
type caller struct {
	// Conn is below TLS, so closing it never waits. It is nil for a request without a connection.
	net.Conn
	port *Port
	// open ends with the connection. The context of a request does not while further requests are unread.
	open context.Context
	end  context.CancelFunc
	// viewer: its local user is known to be one of the Viewers. Only its requests use this, one at a time.
	viewer bool
}

type callerKey struct{}

// withCaller is http.Server.ConnContext.
func withCaller(ctx context.Context, conn net.Conn) context.Context {
	if secured, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = secured.NetConn()
	}
	return context.WithValue(ctx, callerKey{}, conn)
}

func callerOf(r *http.Request) *caller {
	if c, ok := r.Context().Value(callerKey{}).(*caller); ok {
		return c
	}
	return &caller{open: r.Context()}
}

// Close implements net.Conn.
func (c *caller) Close() error {
	c.end()
	c.port.waiting.Leave(c)
	return c.Conn.Close()
}

// enter makes the connection the newest one in the lobby.
func (c *caller) enter() {
	if c.Conn == nil {
		return
	}
	if old, full := c.port.waiting.Enter(transport.PeerHost(c.RemoteAddr()), c); full {
		_ = old.Close()
	}
}

// leave takes the connection out of the lobby. It returns false if the connection is closed.
func (c *caller) leave() bool { return c.Conn == nil || c.port.waiting.Leave(c) }

// listener accepts callers.
type listener struct {
	net.Listener
	port *Port
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetWriteBuffer(sendBuffer) // otherwise the kernel's own limit applies
	}
	c := &caller{Conn: conn, port: l.port}
	c.open, c.end = context.WithCancel(context.Background())
	c.enter()
	return c, nil
}

// turns lets as many functions run at a time as its capacity says.
type turns chan struct{}

// run calls f when it is its turn, unless ctx ends before.
func (t turns) run(ctx context.Context, f func() error) error {
	select {
	case t <- struct{}{}:
		defer func() { <-t }()
		return f()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// answer makes a page in memory, and then sends it. A caller that reads slowly therefore holds neither a turn nor a mutex of the page.
func answer(w http.ResponseWriter, r *http.Request, page http.Handler, t turns) {
	c, reply := callerOf(r), &bufferedReply{header: w.Header()}
	err := t.run(c.open, func() error {
		if !c.leave() {
			return net.ErrClosed
		}
		defer c.enter()
		page.ServeHTTP(reply, r)
		return nil
	})
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	w.WriteHeader(cmp.Or(reply.status, http.StatusOK))
	_, _ = reply.WriteTo(w) // the caller has gone
}

// bufferedReply is an http.ResponseWriter that sends nothing.
type bufferedReply struct {
	bytes.Buffer
	header http.Header
	status int
}

func (b *bufferedReply) Header() http.Header    { return b.header }
func (b *bufferedReply) WriteHeader(status int) { b.status = cmp.Or(b.status, status) }
