package link

import (
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/roster"
)

// strangerLogPeriod is how often one kind of refused connection is logged.
const strangerLogPeriod = 10 * time.Second

// Layer is the stream layer that raft's transport sees. Each connection has
// passed the hello exchange; all are tracked, so that they can be closed at once.
type Layer struct {
	cfg      Config
	registry *roster.Registry
	ledger   *handshake.Ledger
	limit    *LogLimiter
	log      *slog.Logger
	Pace     *election.Pace
	// fail ends this server's part in the cluster.
	fail func(error)
	// ended is called when a connection that another server has opened ends.
	ended func()
	// Met is called with the number of its start when a server has passed the hello.
	Met func(server string, start uint64)
	// CommitIndex is raft's. It is set before start.
	CommitIndex func() uint64
	// redial is tryDial, except in tests without a hello.
	redial func(server string) error
	// replacing has the connections for which redial runs.
	replacing sync.Map

	ready    chan net.Conn
	Slots    *handshake.Slots
	closed   chan struct{}
	wg       sync.WaitGroup
	Founding sync.Mutex // held while the cluster is being founded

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

var _ raft.StreamLayer = (*Layer)(nil)

// Advertised is the address that raft knows a server by, which is the server's name: raft
// refuses two servers with one address, and a server may get the old address of another one.
type Advertised string

func (Advertised) Network() string  { return "raft" }
func (a Advertised) String() string { return string(a) }

// NewLayer returns a layer that accepts no connection until Start.
func NewLayer(cfg Config, r *roster.Registry, l *handshake.Ledger, fail func(error), ended func()) *Layer {
	s := &Layer{
		cfg:      cfg,
		registry: r,
		ledger:   l,
		limit:    NewLogLimiter(strangerLogPeriod),
		log:      cfg.Log,
		Pace:     &election.Pace{},
		fail:     fail,
		ended:    ended,
		Met:      func(string, uint64) {},
		ready:    make(chan net.Conn),
		Slots:    handshake.NewSlots(cfg.MaxHandshakes, cfg.Servers.IsHost),
		closed:   make(chan struct{}),
		conns:    map[net.Conn]connectedDisk{},
		failed:   map[string]time.Time{},
	}
	s.redial = s.tryDial
	return s
}

// Start accepts connections and looks for the other servers. raft must run: the first
// roster that is learnt may change its log.
func (s *Layer) Start() {
	s.wg.Go(s.listen)
	for _, p := range s.cfg.Others() {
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
func (s *Layer) meetPeer(name string) {
	const shortest, longest = 100 * time.Millisecond, 5 * time.Second
	for pause := shortest; ; pause = min(2*pause, longest) {
		joined := s.registry.Joined
		if s.registry.IsMember() {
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
	layer *Layer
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
func (s *Layer) track(conn net.Conn, disk connectedDisk) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.severed != nil {
		_ = conn.Close()
		return nil, s.severed
	}
	s.conns[conn] = disk
	return &trackedConn{conn, s}, nil
}

// identify notes whose disk is at the other end of a connection.
func (s *Layer) identify(conn net.Conn, h handshake.Hello) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if disk, open := s.conns[untracked(conn)]; open {
		disk.server, disk.generation = h.Server, hex.EncodeToString(h.Generation[:])
		s.conns[untracked(conn)] = disk
	}
}

// IsConnected reports whether a server has a connection to this one.
func (s *Layer) IsConnected(server string) bool {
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
func (s *Layer) Close() error {
	select {
	case <-s.closed:
		return nil
	default:
		close(s.closed)
	}
	s.SeverConnections(guard.ErrStopped)
	err := s.cfg.Stream.Close()
	s.wg.Wait()
	return err
}

// Addr implements net.Listener.
func (s *Layer) Addr() net.Addr { return Advertised(s.cfg.Server) }

// Accept implements net.Listener.
func (s *Layer) Accept() (net.Conn, error) {
	select {
	case c := <-s.ready:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// listen accepts connections and limits how many may be unidentified at a time.
func (s *Layer) listen() {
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

		if old, full := s.Slots.Enter(conn); full {
			_ = old.Close()
			s.warnLimited("too many unidentified connections to the raft port", "", fmt.Errorf("an old one of %s is closed", old.RemoteAddr()))
		}

		tracked, err := s.track(conn, connectedDisk{accepted: true})
		if err != nil {
			s.Slots.Leave(conn)
			continue
		}
		s.wg.Go(func() { s.handleConnection(tracked) })
	}
}

// handleConnection identifies the peer of an accepted connection and passes the
// connection to raft, or closes it.
func (s *Layer) handleConnection(conn net.Conn) {
	_ = conn.SetDeadline(time.Now().Add(s.cfg.HelloTimeout + s.Pace.RoundTrips(election.FirstRequest)))
	peer, err := s.acceptHello(conn)
	s.Slots.Leave(untracked(conn))
	if err != nil {
		_ = conn.Close()
		if !errors.Is(err, handshake.ErrNotYet) && !errors.Is(err, net.ErrClosed) { // listen has logged one that it closed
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
func (s *Layer) warnLimited(msg, peer string, err error) {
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

// Dial implements raft.StreamLayer. The name of a server stands for its address.
func (s *Layer) Dial(name raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	want := string(name)
	addresses := s.cfg.Servers.AddressesOf(want)
	if len(addresses) == 0 {
		return nil, fmt.Errorf("the address of server %s is not known", want)
	}

	var conn net.Conn
	var err error
	for _, address := range addresses {
		if err := s.SeveredErr(); err != nil {
			return nil, err
		}
		conn, err = s.dial(want, address, timeout)
		// A refusal by the right server shows its address, too.
		if err == nil || errors.Is(err, ErrRefused) && s.registry.Sight(want).Hello.Server == want {
			s.cfg.Servers.NoteAnswer(want, address)
			break
		}
	}
	return conn, err
}

// dial connects to the server called want at an address.
func (s *Layer) dial(want, address string, timeout time.Duration) (net.Conn, error) {
	timeout = min(timeout, s.cfg.HelloTimeout) + s.Pace.RoundTrips(2)
	conn, path, err := s.connect(address, timeout)
	if err != nil {
		s.registry.Note(want, roster.Sight{Err: err})
		return nil, err
	}
	return s.greet(conn, path, want, timeout)
}

// greet exchanges the hello with the server called want on a new connection, and closes that if it fails.
func (s *Layer) greet(conn net.Conn, path, want string, timeout time.Duration) (net.Conn, error) {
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

// SeveredErr returns the cause of SeverConnections, nil before that.
func (s *Layer) SeveredErr() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.severed
}

// StartOf returns the number of the start that a server has shown last.
func (s *Layer) StartOf(server string) uint64 { return s.registry.Sight(server).Hello.Starts }

// Connections returns how many connections with other servers are open.
func (s *Layer) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}
