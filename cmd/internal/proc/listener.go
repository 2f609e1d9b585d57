package proc

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

const (
	// explainTime is how long a refused connection stays open, so that its first call learns the reason. Clients would take a
	// closed one for a daemon that restarts, and wait.
	explainTime = time.Second
	// So many of them may be open for a process. Together they may take a quarter of the reserve.
	explainedPerProcess, explainedPart = 2, 4
	// acceptPause follows an accept that has failed for a lack of descriptors or memory.
	acceptPause = 20 * time.Millisecond
)

// Listener returns a listener whose connections count. Its gRPC server must have Admit as its tap, and call Handle for each
// handler. lockspace is that of the socket, "" for all.
func (l *Ledger) Listener(inner *net.UnixListener, lockspace string) net.Listener {
	return listener{inner, l, lockspace}
}

type listener struct {
	*net.UnixListener
	ledger    *Ledger
	lockspace string
}

// Accept implements net.Listener. It decides about each connection before it takes the next, so that none is open uncounted.
func (l listener) Accept() (net.Conn, error) {
	for {
		inner, err := l.AcceptUnix()
		if jobtree.IsTransient(err) { // gRPC would end the daemon for some of these
			time.Sleep(acceptPause)
			continue
		}
		if err != nil {
			return nil, err
		}
		if c := l.ledger.connect(inner, l.lockspace); c != nil {
			return c, nil
		}
		_ = inner.Close()
	}
}

// connect returns nil for a connection that is to be closed at once.
func (l *Ledger) connect(inner *net.UnixConn, lockspace string) *conn {
	from, err := host.PeerOf(inner)
	if err != nil {
		return nil
	}
	c := &conn{UnixConn: inner, process: QuotaProcess{from.PID, from.UID, lockspace}}
	if c.release, c.refusal = l.Take(c.process, Connections); c.refusal == nil {
		return c
	}
	if displaced := l.turnAway(c); displaced != nil {
		_ = displaced.Close() // it may be closed already
	}
	time.AfterFunc(explainTime, func() { _ = c.Close() }) // it may be closed by then
	return c
}

// turnAway counts a refused connection that stays open. If too many do, it returns the oldest, which the caller closes: that has had
// the most time to learn the reason, and those that never ask must not keep it from others.
func (l *Ledger) turnAway(c *conn) (displaced *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := slices.DeleteFunc(slices.Clone(l.turnedAway), func(other *conn) bool { return other.process != c.process })
	switch {
	case len(own) >= explainedPerProcess:
		displaced = own[0]
	case len(l.turnedAway) >= max(reserve(l.openFiles())/explainedPart, 1):
		displaced = l.turnedAway[0]
	}
	l.turnedAway = append(slices.DeleteFunc(l.turnedAway, func(other *conn) bool { return other == displaced }), c)
	c.release = func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.turnedAway = slices.DeleteFunc(l.turnedAway, func(other *conn) bool { return other == c })
	}
	return displaced
}

// conn is a connection that counts until it is closed.
type conn struct {
	*net.UnixConn
	process QuotaProcess
	release func()
	// refusal is the answer to all its calls, nil if it was admitted.
	refusal error
}

// Close implements net.Conn.
func (c *conn) Close() error {
	defer c.release()
	return c.UnixConn.Close()
}

// LocalAddr implements net.Conn. The peer of a call has this address, and through it the refusal.
func (c *conn) LocalAddr() net.Addr { return address{c.UnixConn.LocalAddr(), c.refusal} }

type address struct {
	net.Addr
	refusal error
}

// RefusalOf returns the answer to all requests on a connection, nil if it was admitted.
func RefusalOf(c net.Conn) error {
	a, _ := c.LocalAddr().(address)
	return a.refusal
}

// Admit counts a call of a process until it ends, or returns the status that refuses it. It is for a tap.ServerInHandle, since an
// interceptor would not see a call whose request never comes.
func (l *Ledger) Admit(ctx context.Context, p QuotaProcess, call *tap.Info) (context.Context, error) {
	if from, ok := peer.FromContext(ctx); ok {
		if a, ok := from.LocalAddr.(address); ok && a.refusal != nil {
			return ctx, gulmerr.ToStatus(a.refusal)
		}
	}
	release, err := l.Take(p, kindOf(call.FullMethodName))
	if err != nil {
		return ctx, gulmerr.ToStatus(err)
	}
	return context.WithValue(ctx, admittedKey{}, admitted{release, context.AfterFunc(ctx, release)}), nil
}

// admitted is a call that counts.
type admitted struct {
	release func()
	// keep prevents the release at the end of the context. It returns false if it comes too late.
	keep func() bool
}

type admittedKey struct{}

// Handle runs the handler of an admitted call, unless the call has ended. The call counts until the handler has returned too, so
// that a client cannot pile up handlers by cancelling its calls.
func Handle(ctx context.Context, handler func() error) error {
	call, ok := ctx.Value(admittedKey{}).(admitted)
	if !ok {
		return gulmerr.New(gulmerr.ErrInternal, "the call was not admitted")
	}
	if !call.keep() {
		return status.FromContextError(ctx.Err()).Err()
	}
	defer func() { context.AfterFunc(ctx, call.release) }() // the reply may still be on its way
	return handler()
}

// kindOf counts reflection as a watch: its stream stays open too, and no lock depends on it.
func kindOf(method string) Kind {
	if strings.HasSuffix(method, "/Watch") || strings.HasPrefix(method, "/grpc.reflection.") {
		return Watches
	}
	return Calls
}
