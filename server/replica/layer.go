package replica

import (
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/replica/internal/election"
	"lock_gulmd/server/replica/internal/handshake"
	"lock_gulmd/server/replica/internal/raftlog"
)

// strangerLogPeriod is how often one kind of refused connection is logged.
const strangerLogPeriod = 10 * time.Second

// layer is the stream layer that raft's transport sees. Each connection has
// passed the hello exchange; all are tracked, so that they can be closed at once.
type layer struct {
	cfg      Config
	registry *registry
	ledger   *handshake.Ledger
	limit    *raftlog.Limiter
	log      *slog.Logger
	pace     *election.Pace
	// fail ends this server's part in the cluster.
	fail func(error)
	// ended is called when a connection that another server has opened ends.
	ended func()
	// met is called with the number of its start when a server has passed the hello.
	met func(server string, start uint64)
	// commitIndex is raft's. It is set before start.
	commitIndex func() uint64
	// redial is tryDial, except in tests without a hello.
	redial func(server string) error
	// replacing has the connections for which redial runs.
	replacing sync.Map

	ready    chan net.Conn
	slots    *handshake.Slots
	closed   chan struct{}
	wg       sync.WaitGroup
	founding sync.Mutex // held while the cluster is being founded

	mu      sync.Mutex
	conns   map[net.Conn]connectedDisk
	severed error
	// broken has the broken paths by address.
	broken map[string]brokenPath
	// failed has when a connection on a path was last given up, until a check of that path succeeds.
	failed map[string]time.Time
}

// connectedDisk is the disk at the other end of a connection, without names until the hello.
type connectedDisk struct {
	server, generation string
	accepted           bool // the other end has opened the connection, so raft notices when it ends
	// path is the address that was dialed. It is empty if the connection was accepted, or the server has only one.
	path string
}

var _ raft.StreamLayer = (*layer)(nil)

// advertised is the address that raft knows a server by, which is the server's name: raft
// refuses two servers with one address, and a server may get the old address of another one.
type advertised string

func (advertised) Network() string  { return "raft" }
func (a advertised) String() string { return string(a) }

func newLayer(cfg Config, r *registry, l *handshake.Ledger, fail func(error), ended func()) *layer {
	s := &layer{
		cfg:      cfg,
		registry: r,
		ledger:   l,
		limit:    raftlog.NewLimiter(strangerLogPeriod),
		log:      cfg.Log,
		pace:     &election.Pace{},
		fail:     fail,
		ended:    ended,
		met:      func(string, uint64) {},
		ready:    make(chan net.Conn),
		slots:    handshake.NewSlots(cfg.MaxHandshakes, cfg.servers.isHost),
		closed:   make(chan struct{}),
		conns:    map[net.Conn]connectedDisk{},
		failed:   map[string]time.Time{},
	}
	s.redial = s.tryDial
	return s
}

// start accepts connections and looks for the other servers. raft must run: the first
// roster that is learnt may change its log.
func (s *layer) start() {
	s.wg.Go(s.listen)
	for _, p := range s.cfg.others() {
		s.wg.Go(func() { s.meetPeer(p.Name) })
	}
	s.wg.Go(s.foundWhenComplete)
	s.wg.Go(s.followRoster)
	s.wg.Go(s.replaceDead)
	s.wg.Go(s.watchPaths)
}

// meetPeer connects to a peer once after each start, so that both record the
// other's disk. Followers otherwise never talk to each other, and could not
// recognise a wiped disk after their leader is gone. A server that belongs to no
// cluster goes on until a peer shows a roster with its disk. A server that is added later
// connects to the others by itself.
func (s *layer) meetPeer(name string) {
	const shortest, longest = 100 * time.Millisecond, 5 * time.Second
	for pause := shortest; ; pause = min(2*pause, longest) {
		joined := s.registry.joined
		if s.registry.isMember() {
			joined = nil
		} else {
			pause = min(pause, time.Second)
		}

		if s.tryDial(name) == nil {
			return
		}
		select {
		case <-s.closed:
			return
		case <-joined:
			pause = shortest
		case <-time.After(pause):
		}
	}
}

// trackedConn leaves the layer's list when it is closed.
type trackedConn struct {
	net.Conn
	layer *layer
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.layer.mu.Lock()
	accepted := c.layer.conns[c.Conn].accepted
	delete(c.layer.conns, c.Conn)
	c.layer.mu.Unlock()
	if accepted {
		c.layer.ended()
	}
	return c.Conn.Close()
}

// untracked returns the connection as the stream layer made it, which knows its
// certificate.
func untracked(conn net.Conn) net.Conn {
	if t, ok := conn.(*trackedConn); ok {
		return t.Conn
	}
	return conn
}

// track adds conn to the tracked connections, or closes it once the layer is
// severed.
func (s *layer) track(conn net.Conn, disk connectedDisk) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.severed != nil {
		_ = conn.Close()
		return nil, s.severed
	}
	s.conns[conn] = disk
	return &trackedConn{conn, s}, nil
}

// Connections returns how many connections with other servers are open.
func (r *Replica) Connections() int {
	r.layer.mu.Lock()
	defer r.layer.mu.Unlock()
	return len(r.layer.conns)
}

// identify notes whose disk is at the other end of a connection.
func (s *layer) identify(conn net.Conn, h handshake.Hello) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if disk, open := s.conns[untracked(conn)]; open {
		disk.server, disk.generation = h.Server, hex.EncodeToString(h.Generation[:])
		s.conns[untracked(conn)] = disk
	}
}

// IsConnected reports whether a server has a connection to this one.
func (s *layer) IsConnected(server string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, disk := range s.conns {
		if disk.accepted && disk.server == server {
			return true
		}
	}
	return false
}

// Close implements net.Listener. It returns when nothing of the layer runs any more.
func (s *layer) Close() error {
	select {
	case <-s.closed:
		return nil
	default:
		close(s.closed)
	}
	s.severConnections(ErrStopped)
	err := s.cfg.Stream.Close()
	s.wg.Wait()
	return err
}

// Addr implements net.Listener.
func (s *layer) Addr() net.Addr { return advertised(s.cfg.Server) }

// Accept implements net.Listener.
func (s *layer) Accept() (net.Conn, error) {
	select {
	case c := <-s.ready:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// listen accepts connections and limits how many may be unidentified at a time.
func (s *layer) listen() {
	const shortest, longest = 5 * time.Millisecond, time.Second
	pause := shortest
	for {
		conn, err := s.cfg.Stream.Accept()
		if err != nil {
			select {
			case <-s.closed:
				return
			case <-time.After(pause):
			}
			s.warnLimited("cannot accept connections from servers", "", err)
			pause = min(2*pause, longest)
			continue
		}

		pause = shortest

		if err := s.slots.Enter(conn); err != nil {
			_ = conn.Close()
			s.warnLimited("too many unidentified connections to the raft port", "", err)
			continue
		}

		tracked, err := s.track(conn, connectedDisk{accepted: true})
		if err != nil {
			s.slots.Leave(conn)
			continue
		}
		s.wg.Go(func() { s.handleConnection(tracked) })
	}
}

// handleConnection identifies the peer of an accepted connection and passes the
// connection to raft, or closes it.
func (s *layer) handleConnection(conn net.Conn) {
	_ = conn.SetDeadline(time.Now().Add(s.cfg.HelloTimeout + s.pace.RoundTrips(election.FirstRequest)))
	peer, err := s.acceptHello(conn)
	s.slots.Leave(conn)
	if err != nil {
		_ = conn.Close()
		if !errors.Is(err, handshake.ErrNotYet) {
			s.warnLimited("connection to the raft port refused", peer, err)
		}
		return
	}
	_ = conn.SetDeadline(time.Time{})
	select {
	case s.ready <- conn:
	case <-s.closed:
		_ = conn.Close()
	}
}

// warnLimited logs a warning, at most one per message and peer in
// strangerLogPeriod.
func (s *layer) warnLimited(msg, peer string, err error) {
	suppressed, ok := s.limit.Allow(msg + peer)
	if !ok {
		return
	}
	attrs := []any{slog.String("peer", peer)}
	if err != nil {
		attrs = append(attrs, slog.Any("err", err))
	}
	if suppressed > 0 {
		attrs = append(attrs, slog.Int("suppressed", suppressed))
	}
	s.log.Warn(msg, attrs...)
}

// acceptHello is the acceptor's side of the exchange.
func (s *layer) acceptHello(conn net.Conn) (peer string, err error) {
	h, err := handshake.ReadHello(conn)
	if err != nil {
		return "", fmt.Errorf("%s: %w", conn.RemoteAddr(), err)
	}

	// The check comes first: it may let this server join the peer's cluster.
	ours := s.checkPeer(conn, h, "")
	msg := append(handshake.EncodeMessage(handshake.KindHello, s.registry.hello(h.Server).Encode()), handshake.EncodeMessage(handshake.KindVerdict, ours.Encode())...)
	if _, err := conn.Write(msg); err != nil {
		return h.Server, err
	}
	if ours.Code != handshake.VerdictOK {
		return h.Server, s.conclude(conn, h.Server, h, ours, handshake.Verdict{})
	}

	theirs, err := handshake.ReadVerdict(conn)
	if err != nil {
		return h.Server, err
	}
	return h.Server, s.conclude(conn, h.Server, h, ours, theirs)
}

// Dial implements raft.StreamLayer. The name of a server stands for its address.
func (s *layer) Dial(name raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	want := string(name)
	addresses := s.cfg.servers.addressesOf(want)
	if len(addresses) == 0 {
		return nil, fmt.Errorf("the address of server %s is not known", want)
	}

	var conn net.Conn
	var err error
	for _, address := range addresses {
		if err := s.severedErr(); err != nil {
			return nil, err
		}
		conn, err = s.dial(want, address, timeout)
		if err == nil || errors.Is(err, ErrRefused) && s.registry.sight(want).hello.Server == want {
			s.cfg.servers.noteAnswer(want, address)
			break
		}
	}
	return conn, err
}

// dial connects to the server called want at an address.
func (s *layer) dial(want, address string, timeout time.Duration) (net.Conn, error) {
	timeout = min(timeout, s.cfg.HelloTimeout) + s.pace.RoundTrips(2)
	conn, path, err := s.connect(address, timeout)
	if err != nil {
		s.registry.note(want, sight{err: err})
		return nil, err
	}
	return s.greet(conn, path, want, timeout)
}

// greet exchanges the hello with the server called want on a new connection, and closes that if it fails.
func (s *layer) greet(conn net.Conn, path, want string, timeout time.Duration) (net.Conn, error) {
	tracked, err := s.track(conn, connectedDisk{path: path})
	if err != nil {
		return nil, err
	}

	_ = tracked.SetDeadline(time.Now().Add(timeout))
	if err := s.dialHello(tracked, want); err != nil {
		_ = tracked.Close()
		if errors.Is(err, ErrRefused) && !errors.Is(err, handshake.ErrNotYet) {
			s.warnLimited("connection to server refused", want, err)
		}
		return nil, err
	}

	_ = tracked.SetDeadline(time.Time{})
	return tracked, nil
}

func (s *layer) severedErr() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.severed
}

// dialHello is the dialer's side of the exchange.
func (s *layer) dialHello(conn net.Conn, want string) error {
	if _, err := conn.Write(handshake.EncodeMessage(handshake.KindHello, s.registry.hello(want).Encode())); err != nil {
		return err
	}

	h, err := handshake.ReadHello(conn)
	if err != nil {
		s.registry.note(want, sight{err: err})
		return err
	}
	theirs, err := handshake.ReadVerdict(conn)
	if err != nil {
		s.registry.note(want, sight{err: err})
		return err
	}

	// A peer that refuses this server reads no verdict any more.
	ours := s.checkPeer(conn, h, want)
	if theirs.Code == handshake.VerdictOK {
		if _, err := conn.Write(handshake.EncodeMessage(handshake.KindVerdict, ours.Encode())); err != nil {
			return err
		}
	}
	return s.conclude(conn, want, h, ours, theirs)
}

// checkPeer returns the verdict on a peer that has sent its hello and reports a
// refusal. want is the name that the peer must have, or "".
func (s *layer) checkPeer(conn net.Conn, h handshake.Hello, want string) handshake.Verdict {
	if s.cfg.hooks.noHello {
		return handshake.Verdict{}
	}
	v := s.examinePeer(conn, h, want)
	if v.Code != handshake.VerdictOK {
		s.reportMismatch(h, v, false)
	}
	return v
}

func (s *layer) examinePeer(conn net.Conn, h handshake.Hello, want string) handshake.Verdict {
	refuse := func(code handshake.VerdictCode, format string, args ...any) handshake.Verdict {
		return handshake.Verdict{Code: code, Text: fmt.Sprintf(format, args...)}
	}

	switch {
	case h.Cluster != s.cfg.Cluster:
		return refuse(handshake.VerdictCluster, "server %s belongs to cluster %s, server %s to cluster %s", h.Server, h.Cluster, s.cfg.Server, s.cfg.Cluster)
	case h.Server == s.cfg.Server:
		return refuse(handshake.VerdictServer, "two servers have the name %s", h.Server)
	case want != "" && h.Server != want:
		return refuse(handshake.VerdictServer, "server %s answers at the address of server %s", h.Server, want)
	case h.Target != s.cfg.Server:
		return refuse(handshake.VerdictServer, "server %s answers at the address where server %s looks for %s", s.cfg.Server, h.Server, h.Target)
	}

	if s.cfg.VerifyPeer != nil {
		if err := s.cfg.VerifyPeer(untracked(conn), h.Server); err != nil {
			return refuse(handshake.VerdictServer, "server %s failed authentication: %v", h.Server, err)
		}
	}

	// A founded cluster has its configuration in the log.
	founded := h.Roster.Cluster != "" || s.registry.isMember()
	if !founded && h.Digest != s.cfg.ConfigDigest {
		return refuse(handshake.VerdictConfig, "the configurations of servers %s and %s differ", s.cfg.Server, h.Server)
	}

	if s.cfg.CheckLevel != nil {
		if err := s.cfg.CheckLevel(h.Level); err != nil {
			return refuse(handshake.VerdictLevel, "the binary of server %s is too old: %v", h.Server, err)
		}
	}

	changed, err := s.registry.learn(h.Roster)
	if err != nil {
		return refuse(handshake.VerdictBusy, "server %s cannot record the disks of its cluster: %v", s.cfg.Server, err)
	}
	if changed {
		s.applyRoster()
	}
	if v := s.registry.examine(h); v.Code != handshake.VerdictOK {
		return v
	}

	v, err := s.ledger.CheckDisk(h)
	if err != nil {
		return refuse(handshake.VerdictBusy, "server %s cannot record the disk of server %s: %v", s.cfg.Server, h.Server, err)
	}
	return v
}

// conclude ends an exchange with the server called peer: it notes what that has shown,
// and returns an error if one of the two servers refuses the other.
func (s *layer) conclude(conn net.Conn, peer string, h handshake.Hello, ours, theirs handshake.Verdict) error {
	if theirs.Code != handshake.VerdictOK {
		s.reportMismatch(h, theirs, true)
	}

	refusal := ours
	if theirs.Code != handshake.VerdictOK && (ours.Code == handshake.VerdictOK || ours.Code.IsOrdinary()) {
		refusal = theirs
	}
	if s.cfg.servers.has(peer) {
		s.registry.note(peer, sight{hello: h, refusal: refusal})
	}

	switch refusal.Code {
	case handshake.VerdictOK:
		s.identify(conn, h)
		s.met(h.Server, h.Starts)
		return nil
	case handshake.VerdictUnfounded, handshake.VerdictNewServer:
		return fmt.Errorf("%w: %w", ErrRefused, handshake.ErrNotYet)
	}
	return fmt.Errorf("%w: %s", ErrRefused, refusal.Text)
}

// StartOf returns the number of the start that a server has shown last.
func (s *layer) StartOf(server string) uint64 { return s.registry.sight(server).hello.Starts }
