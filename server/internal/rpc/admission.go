package rpc

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

const (
	// maxConnections bounds the memory of connections; a process on a node has one.
	maxConnections = 1 << 14
	// callRate and callBurst limit the calls of one node. Requests on the stream of a session are no calls.
	callRate, callBurst = 500, 5000
	// sessionCallRate replaces callRate for the calls that begin and end sessions, which are counted apart: each lock of a script has one.
	sessionCallRate = 5000
	// maxRefusedCalls is how many calls of a connection are refused before it is closed:
	// refusing costs time too.
	maxRefusedCalls = 100
	// logPeriod is how often the same cause of refusals is logged.
	logPeriod = 10 * time.Second
	// maxHandshakes bounds the addresses whose refused handshakes are logged in logPeriod.
	maxHandshakes = 256
	// refusedTime and maxRefusedBytes bound what is read after a refused handshake.
	refusedTime     = time.Second
	maxRefusedBytes = 1 << 16
)

// Limiter admits connections and calls. Use New.
type Limiter struct {
	// Total connections; of these so many without a certificate yet, of these so many
	// from one address; and so many of one node.
	total, unidentified, perAddress, perNode int

	identify func(credentials.AuthInfo) string
	log      *slog.Logger
	// refused is called for each refusal with its reason for metrics.
	refused func(reason string)

	mu        sync.Mutex
	open      map[*conn]struct{}
	strangers *transport.Lobby[*conn] // those that have shown no certificate yet
	watches   int
	watchesOf map[string]int // by caller
	byNode    map[string]int
	calls     map[callKind]*rate.Limiter // a missing one counts as unused
	refusals  map[string]*refusal        // by cause
	// handshakes says when the latest refused handshake of an address was logged.
	handshakes map[string]time.Time
}

// refusal counts refusals of one kind since the last log line.
type refusal struct {
	count int
	next  time.Time
}

// NewLimiter returns a Limiter for a process that may open so many files; see OpenFiles.
// identify returns the node, server or person that an authenticated connection belongs
// to; "" if that is not known, as in development mode: the address counts then. refused is called for each
// refusal, with "limit" or "certificate"; it must not block.
func NewLimiter(files int, identify func(credentials.AuthInfo) string, log *slog.Logger, refused func(reason string)) *Limiter {
	total := min(maxConnections, files-reserve(files))
	l := &Limiter{
		total: total, unidentified: total / 4, perAddress: total / 8, perNode: total / 2,
		identify: identify, log: log, refused: refused,
		open: map[*conn]struct{}{}, watchesOf: map[string]int{}, byNode: map[string]int{}, calls: map[callKind]*rate.Limiter{},
		refusals: map[string]*refusal{}, handshakes: map[string]time.Time{},
	}
	l.strangers = transport.NewLobby[*conn](l.unidentified, l.perAddress)
	return l
}

// reserve returns how many files are kept for the log, the other servers and the fence
// agents: an agent takes about six while it is started.
func reserve(files int) int { return min(1024, files/4) }

// OpenFiles returns how many files this process may open at a time.
func OpenFiles() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 1024
	}
	return int(min(limit.Cur, 1<<20))
}

// Listener returns a listener whose connections count. At a limit it closes an old connection without a certificate,
// or the new one if there is none.
func (l *Limiter) Listener(inner net.Listener) net.Listener { return &listener{inner, l} }

type listener struct {
	net.Listener
	limiter *Limiter
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		inner, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &conn{Conn: inner, limiter: l.limiter, host: transport.PeerHost(inner.RemoteAddr())}
		surplus := l.limiter.admit(c)
		if surplus != nil {
			_ = surplus.Conn.Close()
		}
		if surplus != c {
			return c, nil
		}
	}
}

// conn is a connection that counts until it is closed.
type conn struct {
	net.Conn
	limiter *Limiter
	host    string
	refused atomic.Int64 // calls
	// shaking: the handshake goes on, and does not close the connection when it fails.
	shaking atomic.Bool

	// The limiter's mu guards the rest.
	identified bool
	node       string
}

// Close implements net.Conn.
func (c *conn) Close() error {
	if c.shaking.Load() {
		return nil
	}
	c.limiter.release(c)
	return c.Conn.Close()
}

// RemoteAddr implements net.Conn. A call's peer has this address, and through it the
// connection.
func (c *conn) RemoteAddr() net.Addr { return address{c.Conn.RemoteAddr(), c} }

type address struct {
	net.Addr
	conn *conn
}

// owner returns whose connection it is: the name in its certificate, otherwise the address.
func (l *Limiter) owner(info credentials.AuthInfo, a net.Addr) string {
	if name := l.identify(info); name != "" {
		return name
	}
	return transport.PeerHost(a)
}

// admit counts a new connection. At a limit it returns the one to close, which no longer counts and may be c itself.
func (l *Limiter) admit(c *conn) (surplus *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()

	surplus, full := l.strangers.Enter(c.host, c)
	l.open[c] = struct{}{}
	switch {
	case full && l.strangers.Of(c.host) >= l.perAddress:
		l.logRefusal("too many connections of one address without a certificate", l.perAddress, surplus.host)
	case full:
		l.logRefusal("too many connections without a certificate", l.unidentified, surplus.host)
	case len(l.open) > l.total:
		surplus, _ = l.strangers.Displace() // c is among them
		l.logRefusal("too many connections", l.total, surplus.host)
	}
	delete(l.open, surplus)
	return surplus
}

// identifyAs counts a connection for its node from now on, or returns false if that one
// has too many.
func (l *Limiter) identifyAs(c *conn, node string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.open[c]; !ok || c.identified {
		return ok
	}
	if l.byNode[node] >= l.perNode {
		l.logRefusal("too many connections of one node", l.perNode, node)
		return false
	}
	l.strangers.Leave(c)
	c.identified, c.node = true, node
	l.byNode[node]++
	return true
}

func (l *Limiter) release(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.open[c]; !ok {
		return
	}
	delete(l.open, c)
	if !c.identified {
		l.strangers.Leave(c)
		return
	}
	if l.byNode[c.node]--; l.byNode[c.node] == 0 {
		delete(l.byNode, c.node)
	}
}

// Connections returns how many connections are open.
func (l *Limiter) Connections() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open)
}

// logRefusal counts a refusal, and logs its cause, at most once in logPeriod. The caller holds mu.
func (l *Limiter) logRefusal(cause string, limit int, caller string) {
	l.refused("limit")
	r := l.refusals[cause]
	if r == nil {
		r = &refusal{}
		l.refusals[cause] = r
	}
	r.count++
	if now := time.Now(); now.After(r.next) {
		l.log.Warn("connections or calls refused", "reason", cause, "limit", limit, "caller", caller, "suppressed", r.count-1)
		r.count, r.next = 0, now.Add(logPeriod)
	}
}

// Credentials returns inner with a count of the connections by node from the moment when
// they have shown a valid certificate.
func (l *Limiter) Credentials(inner credentials.TransportCredentials) credentials.TransportCredentials {
	return &countedTransport{inner, l}
}

type countedTransport struct {
	credentials.TransportCredentials
	limiter *Limiter
}

var errTooMany = errors.New("too many connections of this node")

// ServerHandshake implements credentials.TransportCredentials.
func (t *countedTransport) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, counted := raw.(*conn)
	if counted {
		c.shaking.Store(true)
	}
	secured, info, err := t.TransportCredentials.ServerHandshake(raw)
	if counted {
		c.shaking.Store(false)
	}
	if err != nil {
		t.limiter.logHandshake(raw.RemoteAddr(), err)
		if counted {
			endAfterReading(c.Conn)
		}
		_ = raw.Close()
		return nil, nil, err
	}
	if counted && !t.limiter.identifyAs(c, t.limiter.owner(info, raw.RemoteAddr())) {
		_ = secured.Close()
		return nil, nil, errTooMany
	}
	return secured, info, nil
}

// logHandshake logs why a connection was refused, at most once per address in logPeriod. One that
// was closed without a word is no refusal, such as that of a monitor. One that was displaced is counted already.
func (l *Limiter) logHandshake(from net.Addr, err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) {
		return
	}
	l.refused("certificate")
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(l.handshakes, func(_ string, logged time.Time) bool { return now.Sub(logged) >= logPeriod })
	if _, lately := l.handshakes[transport.PeerHost(from)]; lately || len(l.handshakes) >= maxHandshakes {
		return
	}
	l.handshakes[transport.PeerHost(from)] = now
	l.log.Warn("handshake refused", "address", from.String(), "err", err)
}

// endAfterReading lets the caller read why the handshake has failed: if a connection is closed before
// all that came was read, the kernel drops what was sent.
func endAfterReading(raw net.Conn) {
	half, ok := raw.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	_ = raw.SetReadDeadline(time.Now().Add(refusedTime))
	_, _ = io.CopyN(io.Discard, raw, maxRefusedBytes)
}

// CloseConnection closes the connection of a call, by the address of its peer.
func CloseConnection(a net.Addr) {
	if a, ok := a.(address); ok {
		_ = a.conn.Close()
	}
}

// Clone implements credentials.TransportCredentials.
func (t *countedTransport) Clone() credentials.TransportCredentials {
	return &countedTransport{t.TransportCredentials.Clone(), t.limiter}
}

// Call admits a call before anything is done for it, as a tap.ServerInHandle. A node that
// makes too many is refused with ErrUnavailable, and its connection is closed if it goes on.
func (l *Limiter) Call(ctx context.Context, call *tap.Info) (context.Context, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ctx, nil
	}
	node, perSecond := l.owner(p.AuthInfo, p.Addr), rateOf(call)
	if l.allowCall(node, perSecond) {
		return ctx, nil
	}

	if a, ok := p.Addr.(address); ok && a.conn.refused.Add(1) > maxRefusedCalls {
		_ = a.conn.Close()
	}
	return ctx, gulmerr.ToStatus(gulmerr.New(gulmerr.ErrUnavailable, "%s makes more than %d calls per second: retry later", node, perSecond))
}

// rateOf returns how many calls of a kind a node may make in a second.
func rateOf(call *tap.Info) int {
	switch call.FullMethodName {
	case gulmv1.CoreService_Login_FullMethodName, gulmv1.CoreService_Logout_FullMethodName, gulmv1.LockService_Session_FullMethodName:
		return sessionCallRate
	}
	return callRate
}

// callKind names the calls that share a limit.
type callKind struct {
	node      string
	perSecond int
}

func (l *Limiter) allowCall(node string, perSecond int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	calls := l.calls[callKind{node, perSecond}]
	if calls == nil {
		maps.DeleteFunc(l.calls, func(_ callKind, other *rate.Limiter) bool { return other.Tokens() >= callBurst })
		calls = rate.NewLimiter(rate.Limit(perSecond), callBurst)
		l.calls[callKind{node, perSecond}] = calls
	}
	if calls.Allow() {
		return true
	}
	l.logRefusal("too many calls of one node", perSecond, node)
	return false
}
