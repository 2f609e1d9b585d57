//go:build e2e

package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/ccs"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/rpc"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// wired is three servers with certificates, whose parts a test can reach.
type wired struct {
	t       *testing.T
	ca      *identity.Authority
	trusted atomic.Pointer[identity.Authorities]
	config  *ccs.Config
	// ports are by address, and do not change while a server runs.
	ports map[string]*bufconn.Listener
}

func withWired(t *testing.T, test func(t *testing.T, w *wired)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &wired{t: t, ports: map[string]*bufconn.Listener{}}
		var err error
		w.ca, err = identity.NewAuthority("wired", time.Hour)
		w.must(err)
		w.readCA()
		nodes := ""
		for i := 1; i <= 3; i++ {
			nodes += fmt.Sprintf(`lk%d { ip_interfaces { eth0 = "127.0.1.%[1]d" } fence { power { switch { port = %[1]d } } } } `, i)
		}
		w.config, err = ccs.Parse(ccs.Source{
			Cluster: []byte(`cluster { name = "wired" lock_gulm { servers = ["lk1", "lk2", "lk3"] } }`),
			Nodes:   []byte("nodes {" + nodes + "}"), Fence: []byte(`fence_devices { switch { agent = "fence_sim" } }`),
		})
		w.must(err)
		for _, s := range w.config.Servers() {
			w.ports[s.CoreAddr], w.ports[s.RaftAddr] = bufconn.Listen(1<<16), bufconn.Listen(1<<16)
		}
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for dials of servers that were never started
		test(t, w)
	})
}

func (w *wired) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *wired) readCA() {
	trusted, err := identity.ParseAuthorities(w.ca.CAFile())
	w.must(err)
	w.trusted.Store(trusted)
}

func (w *wired) revoke(c *identity.Credentials) {
	w.must(w.ca.Revoke(c.Pair.Leaf))
	w.readCA()
}

// issue returns credentials for a name such as server/lk1.
func (w *wired) issue(name string) func() *identity.Credentials {
	id, err := identity.Parse("wired", name)
	w.must(err)
	key, err := identity.NewKey()
	w.must(err)
	cert, err := w.ca.Issue(id, key.Public(), time.Hour)
	w.must(err)
	pair := &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
	return func() *identity.Credentials {
		return &identity.Credentials{ID: id, Pair: pair, Authorities: w.trusted.Load()}
	}
}

func (w *wired) dial(ctx context.Context, address string) (net.Conn, error) {
	return w.ports[address].DialContext(ctx)
}

type wiredStream struct {
	net.Listener
	w       *wired
	dialing *tls.Config
}

func (s wiredStream) Dial(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.w.t.Context(), timeout)
	defer cancel()
	conn, err := s.w.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return tls.Client(conn, s.dialing), nil
}

// options are those of the i-th server, with a certificate for any name.
func (w *wired) options(i int, certificate string) Options {
	s, current := w.config.Servers()[i], w.issue(certificate)
	return Options{
		Cluster: w.config, Name: s.Name, Memory: replica.NewMemory(), Core: w.ports[s.CoreAddr], Dial: w.dial, Credentials: current,
		Raft:   wiredStream{tls.NewListener(w.ports[s.RaftAddr], identity.Listening(current, nil)), w, identity.Dialing(current, nil)},
		Fencer: &fencetest.Switch{}, BootID: "boot", Machine: s.Name, Container: new(bool),
	}
}

func (w *wired) open(opt Options) *Server {
	s, err := Open(opt)
	w.must(err)
	w.t.Cleanup(func() { w.must(s.Close(context.Background())) })
	return s
}

func TestOptions_NeedCertificateOrDevelopmentMode(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		for _, certificate := range []bool{false, true} {
			for _, insecure := range []bool{false, true} {
				opt := w.options(0, "server/lk1")
				if opt.Insecure = insecure; !certificate {
					opt.Credentials = nil
				}
				if err := opt.check(); (err == nil) != (certificate != insecure) {
					t.Errorf("certificate %v, development mode %v: %v", certificate, insecure, err)
				}
			}
		}
	})
}

func TestPeerCertificate_NamesTheServer(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		own := w.issue("server/lk1")
		verify := verifyPeer(own)
		for _, name := range []string{"server/lk2", "server/lk3", "node/lk2"} {
			peer := w.issue(name)
			near, far := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, tls.Client(far, identity.Dialing(peer, nil))) }()
			conn := tls.Server(near, identity.Listening(own, nil))
			w.must(conn.HandshakeContext(t.Context()))
			if err := verify(conn, "lk2"); (err == nil) != (name == "server/lk2") {
				t.Errorf("%s as lk2: %v", name, err)
			}
			if verify(near, "lk2") == nil {
				t.Error("an unencrypted connection is accepted")
			}
			if w.revoke(peer()); verify(conn, "lk2") == nil {
				t.Errorf("%s is accepted after its revocation", name)
			}
			w.must(near.Close())
		}
	})
}

func TestPeers_DialOnlyTheNamedServer(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		s := w.open(w.options(0, "server/lk1"))
		w.open(w.options(1, "server/lk2"))
		w.open(w.options(2, "server/lk2"))
		for _, a := range s.statuses(t.Context()) {
			if (a.Err == nil) != (a.Name != "lk3") {
				t.Errorf("%s: %v", a.Name, a.Err)
			}
		}
	})
}

func TestPeers_NewMasterAnswersInFull(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		var servers []*Server
		for i, s := range w.config.Servers() {
			servers = append(servers, w.open(w.options(i, "server/"+s.Name)))
		}
		for _, s := range servers {
			<-s.Ready()
		}
		at := slices.IndexFunc(servers, (*Server).Serving)
		a := servers[(at+1)%3].peers.answer(t.Context(), servers[at].opt.Name, "", true)
		if a.Brief || a.Status.GetCounters() == nil {
			t.Errorf("%+v", a)
		}
	})
}

func TestRevocation_EndsOpenConnections(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		var servers []*Server
		for i, s := range w.config.Servers() {
			servers = append(servers, w.open(w.options(i, "server/"+s.Name)))
		}
		for _, s := range servers {
			<-s.Ready()
		}
		at := slices.IndexFunc(servers, (*Server).Serving)
		standby, admin := servers[(at+1)%3], w.issue("admin/alice")
		caller := newPeers(&Options{Credentials: admin, Dial: w.dial}, standby.configuration.now)
		defer caller.close()
		conn, err := caller.connection(servers[at].opt.Name)
		w.must(err)
		watch, err := gulmv1.NewCoreServiceClient(conn).Watch(t.Context(), &gulmv1.WatchRequest{})
		w.must(err)
		var ended atomic.Bool
		go func() {
			for !ended.Load() {
				_, err := watch.Recv()
				ended.Store(err != nil)
			}
		}()

		for _, revoked := range []bool{false, true} {
			if revoked {
				w.revoke(admin())
				w.revoke(standby.opt.Credentials())
			}
			time.Sleep(5 * certificatePeriod)
			if ended.Load() != revoked || standby.Status().Quorate == revoked {
				t.Errorf("revoked: %v; stream ended: %v; standby follows: %v", revoked, ended.Load(), standby.Status().Quorate)
			}
		}
	})
}

// The replica skips a check whose function is nil, so nothing else shows that one is missing.
func TestReplicaConfig_PassesSafetyChecks(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		var cfg replica.Config
		opt := w.options(0, "server/lk1")
		opt.Node, opt.Tune = func() bool { return true }, func(c *replica.Config) { cfg = *c }
		opt.MembershipDir, opt.RunDir = t.TempDir(), t.TempDir()
		s := w.open(opt)
		if cfg.CheckLevel(1) != nil {
			t.Error("a new cluster is above level 1")
		}
		for i, c := range []state.Command{
			state.BeginTerm{Term: 1, Server: "lk1"},
			state.RaiseLevel{Term: 1, Level: 2, Release: "test"},
			state.Login{LoginRequest: member.LoginRequest{Node: "lk2", BootID: "boot", LoginID: member.LoginID{1}, Process: "test", Expiry: time.Hour.Milliseconds()}},
		} {
			s.machine.Apply(uint64(i+1), 1, codec.Encode(0, c))
		}
		for what, passed := range map[string]bool{
			"the level":          cfg.CheckLevel(1) != nil,
			"the oldest level":   cfg.MinLevel == codec.Oldest && cfg.MinRelease != "",
			"the longest expiry": cfg.Expiry != nil && cfg.Expiry() == time.Hour,
			"the node daemon":    cfg.Node != nil && cfg.Node(),
			"the disks":          cfg.Roster != nil,
			"certificates":       cfg.VerifyPeer != nil && cfg.VerifyPeer(nil, "lk2") != nil,
			"its directories":    cfg.MembershipDir == opt.MembershipDir && cfg.MarkDir == opt.RunDir,
		} {
			if !passed {
				t.Errorf("the replica is not told of %s", what)
			}
		}
	})
}

func TestOpen_SnapshotEndsAttachedStreams(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		s := w.open(w.options(0, "server/lk1"))
		outbox := s.hub.Attach(1, outbox.Message{})
		_, before := outbox.Take()
		s.machine.OnRestore()
		if _, after := outbox.Take(); before != nil || after == nil {
			t.Errorf("error before the snapshot: %v, after it: %v", before, after)
		}
	})
}

func TestRecovery_ListsWhatMayHoldLocks(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		for daemon, unused := range map[bool][]string{false: {"lk1", "lk2"}, true: {"lk2"}} {
			s := &Server{opt: Options{Name: "lk1", Node: func() bool { return daemon }}}
			got := s.recovery(rpc.Recovery{}, &replica.Beginning{Present: []replica.PresentServer{{Name: "lk2", Unused: true}, {Name: "lk3"}}}, w.config)
			if !slices.Equal(got.Unused, unused) || len(got.Nodes) != 3 {
				t.Errorf("node daemon: %v; spares %v of %v", daemon, got.Unused, got.Nodes)
			}
		}
	})
}

func TestDrawKey_NeedsAMajority(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		s := w.open(w.options(0, "server/lk1"))
		if _, err := s.drawKey(t.Context()); err == nil {
			t.Error("one server of three is enough")
		}
		other := w.open(w.options(1, "server/lk2"))
		time.Sleep(peerTimeout)
		key, err := s.drawKey(t.Context())
		w.must(err)
		if stored, err := other.configuration.disk.Load(KeyFile); !bytes.Equal(stored, key) {
			t.Errorf("the other server has not stored the key: %v", err)
		}
	})
}

// An unchanged configuration commits nothing, so only the confirmation shows that the version is the newest.
func TestConfigure_UnchangedNeedsAMajority(t *testing.T) {
	withWired(t, func(t *testing.T, w *wired) {
		var servers []*Server
		for i, s := range w.config.Servers() {
			servers = append(servers, w.open(w.options(i, "server/"+s.Name)))
		}
		for _, s := range servers {
			for s.configuration.current.Load().number == 0 {
				time.Sleep(configurationPeriod)
			}
		}
		for _, s := range servers {
			if _, _, err := s.configure(t.Context(), rpc.Proposal{Files: w.config.Source(), Base: 1}); (err == nil) != s.Serving() {
				t.Errorf("%v: %v", s.Role(), err)
			}
		}
	})
}
