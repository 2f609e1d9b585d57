package quota

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/proc"
	"lock_gulmd/proto/gulmerr"
)

const (
	// explainTime is how long a refused connection stays open, so that its first call learns the reason. Clients would take a
	// closed one for a daemon that restarts, and wait.
	explainTime = time.Second
	// So many of them may be open for a process and for a user. Together they may take a quarter of the reserve.
	explainedPerProcess, explainedPerUser, explainedPart = 2, 8, 4
	// acceptPause follows an accept that has failed for a lack of descriptors or memory.
	acceptPause = 20 * time.Millisecond
)

// Listener returns a listener whose connections count. Its gRPC server must have Admit as its tap.
func (l *Ledger) Listener(inner *net.UnixListener) net.Listener { return listener{inner, l} }

type listener struct {
	*net.UnixListener
	ledger *Ledger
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
		if c := l.ledger.connect(inner); c != nil {
			return c, nil
		}
		_ = inner.Close()
	}
}

// connect returns nil for a connection that is to be closed at once.
func (l *Ledger) connect(inner *net.UnixConn) *conn {
	p, err := proc.PeerOf(inner)
	if err != nil {
		return nil
	}
	c := &conn{UnixConn: inner}
	if c.release, c.refusal = l.Take(p, Connections); c.refusal == nil {
		return c
	}
	if c.release = l.turnAway(p); c.release == nil {
		return nil
	}
	time.AfterFunc(explainTime, func() { _ = c.Close() }) // it may be closed by then
	return c
}

// turnAway counts a refused connection that stays open. It returns nil if too many do.
func (l *Ledger) turnAway(p proc.Process) (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ofProcess, ofUser := 0, 0
	for _, other := range l.turnedAway {
		if other == p {
			ofProcess++
		}
		if other.UID == p.UID {
			ofUser++
		}
	}
	if ofProcess >= explainedPerProcess || ofUser >= explainedPerUser || len(l.turnedAway) >= reserve(l.openFiles())/explainedPart {
		return nil
	}
	l.turnedAway = append(l.turnedAway, p)
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		i := slices.Index(l.turnedAway, p)
		l.turnedAway = slices.Delete(l.turnedAway, i, i+1)
	})
}

// conn is a connection that counts until it is closed.
type conn struct {
	*net.UnixConn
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

// Admit counts a call of a process until it ends, or returns the status that refuses it. It is for a tap.ServerInHandle, since an
// interceptor would not see a call whose request never comes.
func (l *Ledger) Admit(ctx context.Context, p proc.Process, call *tap.Info) error {
	if from, ok := peer.FromContext(ctx); ok {
		if a, ok := from.LocalAddr.(address); ok && a.refusal != nil {
			return gulmerr.ToStatus(a.refusal)
		}
	}
	release, err := l.Take(p, kindOf(call.FullMethodName))
	if err != nil {
		return gulmerr.ToStatus(err)
	}
	context.AfterFunc(ctx, release)
	return nil
}

// kindOf counts reflection as a watch: its stream stays open too, and no lock depends on it.
func kindOf(method string) Kind {
	if strings.HasSuffix(method, "/Watch") || strings.HasPrefix(method, "/grpc.reflection.") {
		return Watches
	}
	return Calls
}
