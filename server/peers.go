package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/config"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/rpc"
)

const (
	// peerTimeout bounds one call to another server.
	peerTimeout = 5 * time.Second
	// keepaliveTime is the silence after which a connection is checked, keepaliveTimeout how long an answer may take at least:
	// after that another network is tried.
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 2 * time.Second
	// announcePeriod is the pause between two attempts to log in at the master.
	announcePeriod = time.Second
	// mismatchQueue is how many refusals may wait to be logged.
	mismatchQueue = 8
	// explainPeriod is the time in which the same refusal is logged only once.
	explainPeriod = 30 * time.Second
	// refusalPeriod is how long a refusal counts: servers try again within seconds.
	refusalPeriod = 15 * time.Second
	// maxRefusals bounds the peers whose refusals are kept: any name may call.
	maxRefusals = 16
)

// peers calls the other servers' gRPC services.
type peers struct {
	opt        *Options
	cluster    func() *ccs.Config
	addresses  *config.AddressBook
	mismatches chan replica.Mismatch
	dialed     dialedConns

	mu    sync.Mutex
	conns map[string]connection
	// refusals has the latest refusal between this server and each peer.
	refusals map[string]refusal
}

// connection is one to a server that had this address.
type connection struct {
	*grpc.ClientConn
	address string
}

// refusal is why this server and a peer refuse each other.
type refusal struct {
	text string
	// keys are the settings that differ, if it is for their configurations.
	keys []string
	at   time.Time
}

func newPeers(opt *Options, cluster func() *ccs.Config) *peers {
	return &peers{opt: opt, cluster: cluster, mismatches: make(chan replica.Mismatch, mismatchQueue), conns: map[string]connection{}, refusals: map[string]refusal{}}
}

// client returns the peer service of another server.
func (p *peers) client(name string) (gulmv1.PeerServiceClient, error) {
	conn, err := p.connection(name)
	if err != nil {
		return nil, err
	}
	return gulmv1.NewPeerServiceClient(conn), nil
}

// connection returns the connection to another server.
func (p *peers) connection(name string) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, server := range p.addresses.Servers(p.cluster()) {
		if server.Name != name {
			continue
		}
		before, paths := p.conns[name], p.addresses.Paths(server)
		if before.ClientConn != nil && before.address == paths {
			return before.ClientConn, nil
		}
		if before.ClientConn != nil {
			_ = before.Close() // the server has moved
		}
		conn, err := p.connect(name)
		if err != nil {
			return nil, err
		}
		p.conns[name] = connection{conn, paths}
		return conn, nil
	}
	return nil, fmt.Errorf("%q is not a lock server", name)
}

// connect returns a new connection to another server.
func (p *peers) connect(name string) (*grpc.ClientConn, error) { return p.connectWith(name) }

func (p *peers) connectWith(name string, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	for _, server := range p.addresses.Servers(p.cluster()) {
		if server.Name == name {
			return transport.NewClient(p.addresses.Paths(server), append(p.dialOptions(name), more...)...)
		}
	}
	return nil, fmt.Errorf("%q is not a lock server", name)
}

// probe calls another server as a node would. It uses a new connection, since a firewall may pass only established ones.
func (p *peers) probe(ctx context.Context, name string) error {
	retry := timing.ForRetry(p.cluster().Expiry())
	if deadline, limited := ctx.Deadline(); limited {
		retry.Connect = time.Until(deadline) // the caller knows the latency
	}
	conn, err := p.connectWith(name, transport.WithRetry(retry), grpc.WithContextDialer(p.dial))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	return err
}

func (p *peers) dialOptions(name string) []grpc.DialOption {
	creds := insecure.NewCredentials()
	if p.opt.Credentials != nil {
		creds = credentials.NewTLS(identity.Dialing(p.opt.Credentials, func(id identity.ID) error { return checkServerName(id, name) }))
		creds = trackedTLS{creds, &p.dialed, p.opt.Credentials}
	}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(creds), grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0), // a firewall may admit no new connection when this one is needed
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: max(keepaliveTimeout, p.cluster().Expiry()/3)}),
		transport.WithRetry(timing.ForRetry(p.cluster().Expiry())), // forwarded heartbeats take such a connection
	}
	return append(options, grpc.WithContextDialer(p.dialTCP))
}

// dialTCP is the first of a connection's three round trips. It has its own timeout, so that a server that was away is soon dialed again.
func (p *peers) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timing.ForRetry(p.cluster().Expiry()).Connect/2)
	defer cancel()
	return p.dial(ctx, address)
}

func (p *peers) dial(ctx context.Context, address string) (net.Conn, error) {
	if p.opt.Dial != nil {
		return p.opt.Dial(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func (p *peers) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.conns {
		_ = conn.Close() // nothing is under way any more
	}
}

// enter logs this server in at the master. replaces is the earlier incarnation of this
// machine that a refusal has named, 0 for none. The login is in the log up to the returned index.
func (p *peers) enter(ctx context.Context, master string, replaces uint64) (index uint64, err error) {
	c, err := p.client(master)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	reply, err := c.Enter(ctx, &gulmv1.EnterRequest{
		Server: p.opt.Name, BootId: p.opt.BootID, Container: *p.opt.Container, Replaces: replaces,
		Hardware: p.opt.hardware,
	})
	return reply.GetIndex(), gulmerr.FromStatus(err)
}

// leave logs this server out at the master.
func (p *peers) leave(ctx context.Context, master string, force bool) error {
	c, err := p.client(master)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	request := &gulmv1.LeaveRequest{Server: p.opt.Name, Force: force}
	if _, err = c.Leave(ctx, request); errors.Is(gulmerr.FromStatus(err), gulmerr.ErrUnavailable) {
		// The connection may be one to the master's machine before its reboot, which only its first use shows.
		_, err = c.Leave(ctx, request)
	}
	return gulmerr.FromStatus(err)
}

// reportFence tells the master the end of a fence attempt that this server began as master.
func (s *Server) reportFence(ctx context.Context, x master.Report) error {
	st := s.replica.Status()
	c, err := s.peers.client(st.Leader)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	_, err = c.ReportFence(ctx, &gulmv1.ReportFenceRequest{
		Server: s.opt.Name, Node: x.Node, Incarnation: x.Incarnation, Attempt: rpc.AttemptToWire(x.Attempt),
	})
	return gulmerr.FromStatus(err)
}

// reportMismatch queues a refusal between this server and a peer for the log. It does
// not block: if the queue is full, the refusal is dropped.
func (p *peers) reportMismatch(m replica.Mismatch) {
	select {
	case p.mismatches <- m:
	default:
	}
}

// logMismatches logs why servers refuse each other, with the keys that differ if it is
// for their configurations.
func (s *Server) logMismatches(ctx context.Context) {
	logged := map[string]time.Time{} // when, by peer and reason

	for {
		var m replica.Mismatch
		select {
		case <-ctx.Done():
			return
		case m = <-s.peers.mismatches:
		}

		key := m.Peer + "/" + m.Field
		if at, ok := logged[key]; ok && time.Since(at) < explainPeriod {
			s.peers.noteRefusal(m, nil)
			continue
		}
		logged[key] = time.Now()

		attrs := []any{"server", s.opt.Name, "peer", m.Peer, "reason", m.Field, "err", m.Err}
		var keys []string
		if m.Field == "config" {
			var lines []string
			keys, lines = s.peers.differences(ctx, m.Peer)
			attrs = append(attrs, "keys", lines)
		}
		s.peers.noteRefusal(m, keys)
		s.log.Error("servers refuse each other", attrs...)
	}
}

// noteRefusal keeps a refusal for status, with the configuration keys that differ. If those are not known, the keys of the
// refusal before stay.
func (p *peers) noteRefusal(m replica.Mismatch, keys []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, again := p.refusals[m.Peer]
	maps.DeleteFunc(p.refusals, func(_ string, r refusal) bool { return time.Since(r.at) > refusalPeriod })
	if !again && len(p.refusals) >= maxRefusals {
		return
	}

	now := refusal{text: m.Reason, keys: keys, at: time.Now()}
	if keys == nil && m.Field == "config" {
		now.keys = before.keys
	}
	p.refusals[m.Peer] = now
}

// currentRefusals has a sentence for each of refusalReasons. Both servers of a pair use the same words.
func (p *peers) currentRefusals() (out []string) {
	reasons := p.refusalReasons()
	for _, peer := range slices.Sorted(maps.Keys(reasons)) {
		out = append(out, diagnosis.RefusalText(p.opt.Name, peer, reasons[peer]))
	}
	return out
}

// refusalReasons says, by peer, why it refuses this server or is refused.
func (p *peers) refusalReasons() map[string]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := map[string]string{}
	for peer, r := range p.refusals {
		if time.Since(r.at) > refusalPeriod {
			continue
		}
		text := r.text
		if len(r.keys) > 0 {
			text = "their files differ in " + strings.Join(r.keys, ", ") + "; make them the same, and restart the one that was wrong"
		}
		out[peer] = text
	}
	return out
}

// differences returns the configuration keys whose values differ between this server and a peer, and lines for the log that
// have the values, or say why they are not known.
func (p *peers) differences(ctx context.Context, peer string) (keys, lines []string) {
	c, err := p.client(peer)
	if err != nil {
		return nil, []string{err.Error()}
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	reply, err := c.Settings(ctx, &gulmv1.SettingsRequest{})
	if err != nil {
		return nil, []string{"unknown: " + gulmerr.FromStatus(err).Error()}
	}
	for _, d := range ccs.Diff(p.cluster().Settings(), rpc.SettingsFromWire(reply)) {
		keys, lines = append(keys, d.Key), append(lines, d.String())
	}
	return keys, lines
}

func checkServerName(id identity.ID, name string) error {
	if id.Role != identity.Server || id.Name != name {
		return fmt.Errorf("certificate of %s does not belong to lock server %s", id, name)
	}
	return nil
}

// verifyPeer returns a check that the other end of a raft connection has the
// certificate of the server whose name it gives, and that it is not revoked.
func verifyPeer(current func() *identity.Credentials) func(net.Conn, string) error {
	return func(conn net.Conn, name string) error {
		t, ok := conn.(*tls.Conn)
		if !ok {
			return errors.New("connection is not encrypted")
		}
		id, err := current().Identify(t.ConnectionState())
		if err != nil {
			return err
		}
		return checkServerName(id, name)
	}
}
