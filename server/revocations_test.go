//go:build e2e

package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/replica"
)

// settleTime is ample for a change to reach every server.
const settleTime = 5 * time.Second

// site is three servers, each with a CA file of its own, that can be stopped and started.
type site struct {
	*wired
	// first is the CA file before any revocation.
	first   []byte
	hosts   [3]*serverHost
	mu      sync.Mutex
	listens map[string]*bufconn.Listener // by address; nil drops all packets
	// tune changes the options of each server that starts; may be nil.
	tune func(*Options)
}

type serverHost struct {
	files  atomic.Pointer[identity.Credentials]
	disk   *replica.Memory
	server *Server // nil while it is stopped
}

func withSite(t *testing.T, test func(*testing.T, *site)) {
	t.Helper()
	withWired(t, func(t *testing.T, w *wired) {
		s := &site{wired: w, first: w.ca.CAFile(), listens: map[string]*bufconn.Listener{}}
		for i, name := range w.config.Lock.Servers {
			s.hosts[i] = &serverHost{disk: replica.NewMemory()}
			s.hosts[i].files.Store(w.issue("server/" + name)())
		}
		defer s.stop(0, 1, 2)
		test(t, s)
	})
}

func (s *site) dial(ctx context.Context, address string) (net.Conn, error) {
	s.mu.Lock()
	l, known := s.listens[address]
	s.mu.Unlock()
	switch {
	case !known:
		return nil, net.ErrClosed
	case l == nil:
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return l.DialContext(ctx)
}

func (s *site) listen(address string, l *bufconn.Listener) *bufconn.Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listens[address] = l
	return l
}

type siteStream struct {
	net.Listener
	site    *site
	dialing *tls.Config
}

func (s siteStream) Dial(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := s.site.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return tls.Client(conn, s.dialing), nil
}

// slowDial makes a server's own calls slower than those of its clients.
func (s *site) slowDial(ctx context.Context, address string) (net.Conn, error) {
	if !timing.Sleep(ctx, 300*time.Millisecond) {
		return nil, ctx.Err()
	}
	return s.dial(ctx, address)
}

func (s *site) start(hosts ...int) {
	for _, i := range hosts {
		h, self := s.hosts[i], s.config.Servers()[i]
		raft := tls.NewListener(s.listen(self.RaftAddr, bufconn.Listen(1<<16)), identity.Listening(h.files.Load, nil))
		opt := Options{
			Cluster: s.config, Name: self.Name, Memory: h.disk, Dial: s.slowDial, Credentials: h.files.Load,
			Core: s.listen(self.CoreAddr, bufconn.Listen(1<<16)), Raft: siteStream{raft, s, identity.Dialing(h.files.Load, nil)},
			Fencer: &fencetest.Switch{}, BootID: "boot", Machine: self.Name, Container: new(bool),
		}
		if s.tune != nil {
			s.tune(&opt)
		}
		var err error
		h.server, err = Open(opt)
		s.must(err)
	}
}

// run starts servers and lets them settle.
func (s *site) run(hosts ...int) {
	s.start(hosts...)
	time.Sleep(settleTime)
}

func (s *site) stop(hosts ...int) {
	for _, i := range hosts {
		if h := s.hosts[i]; h.server != nil {
			s.must(h.server.Close(context.Background()))
			h.server = nil
		}
	}
}

// install replaces the CA file of some servers, and lets them settle.
func (s *site) install(caFile []byte, hosts ...int) {
	for _, i := range hosts {
		files := *s.hosts[i].files.Load()
		var err error
		files.Authorities, err = identity.ParseAuthorities(caFile)
		s.must(err)
		s.hosts[i].files.Store(&files)
	}
	time.Sleep(settleTime)
}

// revoked returns a certificate whose name is then revoked in a directory.
func (s *site) revoked(directory *identity.Authority, name string) *identity.Credentials {
	c := s.issue(name)()
	s.must(directory.RevokeName(c.ID))
	return c
}

func (s *site) copyDirectory() *identity.Authority {
	keys, err := s.ca.KeyFile()
	s.must(err)
	other, err := identity.ParseAuthority(s.ca.CAFile(), keys)
	s.must(err)
	return other
}

func (s *site) connect(c *identity.Credentials, i int) *grpc.ClientConn {
	caller := newPeers(&Options{Credentials: func() *identity.Credentials { return c }, Dial: s.dial}, s.hosts[i].server.configuration.now)
	conn, err := caller.connect(s.config.Lock.Servers[i])
	s.must(err)
	return conn
}

// want checks whether some servers accept a certificate, on the client port and on the HTTP port.
func (s *site) want(accepted bool, c *identity.Credentials, hosts ...int) {
	s.t.Helper()
	for _, i := range hosts {
		conn := s.connect(c, i)
		_, err := gulmv1.NewAdminServiceClient(conn).Status(s.t.Context(), &gulmv1.StatusRequest{})
		s.must(conn.Close())
		if accepted && err != nil || !accepted && !errors.Is(gulmerr.FromStatus(err), gulmerr.ErrPermission) {
			s.t.Errorf("lk%d answers %s with %v, want it accepted: %v", i+1, c.ID, err, accepted)
		}

		request, page := httptest.NewRequest(http.MethodGet, "https://localhost/console/state", nil), httptest.NewRecorder()
		request.TLS.PeerCertificates = []*x509.Certificate{c.Pair.Leaf}
		if s.hosts[i].server.Pages().ServeHTTP(page, request); (page.Code == http.StatusOK) != accepted {
			s.t.Errorf("the console of lk%d answers %s with %d, want it accepted: %v", i+1, c.ID, page.Code, accepted)
		}
	}
}

// wantWarning checks what a server's console says about revocations; "" for nothing.
func (s *site) wantWarning(i int, want string) {
	s.t.Helper()
	got := ""
	for _, p := range diagnosis.New(s.hosts[i].server.statuses(s.t.Context())).All(time.Now()) {
		if p.Kind == diagnosis.KindRevocations {
			got = p.Effect
		}
	}
	if (got == "") != (want == "") || !strings.Contains(got, want) {
		s.t.Errorf("lk%d warns %q, want %q", i+1, got, want)
	}
}

func (s *site) master() int {
	return slices.IndexFunc(s.hosts[:], func(h *serverHost) bool { return h.server != nil && h.server.Serving() })
}

func TestRevocation_SpreadsFromAStandby(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.run(0, 1, 2)
		s.wantWarning(0, "")
		master, former := s.master(), s.revoked(s.ca, "admin/alice")
		s.want(true, former, 0, 1, 2)
		conn := s.connect(former, master)
		defer conn.Close()
		watch, err := gulmv1.NewCoreServiceClient(conn).Watch(t.Context(), &gulmv1.WatchRequest{})
		s.must(err)
		var ended atomic.Bool
		go func() {
			for !ended.Load() {
				_, err := watch.Recv()
				ended.Store(err != nil)
			}
		}()
		if synctest.Wait(); ended.Load() {
			t.Fatal("the stream ended before the revocation")
		}

		s.install(s.ca.CAFile(), (master+1)%3)
		s.want(false, former, 0, 1, 2)
		s.want(true, s.issue("admin/alice")(), 0, 1, 2)
		s.wantWarning(0, "")
		if !ended.Load() {
			t.Error("the stream at the master is still open")
		}
	})
}

func TestRevocation_ReachesAServerThatWasOff(t *testing.T) {
	for name, reinstalled := range map[string]bool{"same disk": false, "reinstalled": true} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(_ *testing.T, s *site) {
				s.run(0, 1, 2)
				s.stop(2)
				former, valid := s.revoked(s.ca, "admin/alice"), s.issue("admin/bob")()
				s.install(s.ca.CAFile(), 0)
				s.wantWarning(1, "lk3")

				s.stop(0) // lk2 has the list only from lk1, and there is no quorum
				if reinstalled {
					s.hosts[2].disk = replica.NewMemory()
				}
				s.start(2)
				s.want(false, former, 2) // its very first call
				s.want(true, valid, 2)
				s.run(0)
				s.wantWarning(2, "")
			})
		})
	}
}

func TestRevocation_SilentPeersDoNotBlockAStart(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		for _, server := range s.config.Servers() {
			s.listen(server.CoreAddr, nil)
		}
		s.start(0)
		began := time.Now()
		conn := s.connect(s.issue("admin/alice")(), 0)
		defer conn.Close()
		_, err := gulmv1.NewAdminServiceClient(conn).Status(t.Context(), &gulmv1.StatusRequest{})
		s.must(err)
		if waited := time.Since(began); waited > 2*time.Second {
			t.Errorf("the first call waited for %v of simulated time", waited)
		}
	})
}

// A server can be elected while it holds back calls, and then expires the nodes whose heartbeats it has not answered.
func TestRevocation_SilentPeerLeavesANewMasterTimeForHeartbeats(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.config.Lock.HeartbeatRate = 400 * time.Millisecond
		s.listen(s.config.Servers()[2].CoreAddr, nil)
		s.start(0, 1)
		began := time.Now()
		conn := s.connect(s.issue("admin/alice")(), 0)
		defer conn.Close()
		_, err := gulmv1.NewAdminServiceClient(conn).Status(t.Context(), &gulmv1.StatusRequest{})
		s.must(err)
		if waited, expiry := time.Since(began), s.config.Expiry(); waited > expiry/3 {
			t.Errorf("the first call waited for %v of simulated time, and nodes expire after %v", waited, expiry)
		}
	})
}

func TestRevocation_PassesAOneWayFirewall(t *testing.T) {
	for name, knows := range map[string]int{"to the blocked server": 0, "from the blocked server": 2} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(_ *testing.T, s *site) {
				s.start(0, 2)
				address := s.config.Servers()[2].CoreAddr
				port := s.listens[address]
				s.listen(address, nil)
				former := s.revoked(s.ca, "admin/alice")
				s.install(s.ca.CAFile(), knows)
				s.listen(address, port)
				s.want(false, former, 0, 2)
			})
		})
	}
}

func TestRevocation_OlderFileTakesNothingBack(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.run(0, 1, 2)
		former, valid := s.revoked(s.ca, "admin/alice"), s.issue("admin/bob")()
		s.install(s.ca.CAFile(), 0)
		s.install(s.first, 0)
		s.want(false, former, 0, 1, 2)

		s.stop(0, 1, 2)
		for i := range s.hosts { // alone, so that only its disk can tell it
			s.start(i)
			s.want(false, former, i)
			s.want(true, valid, i)
			s.stop(i)
		}
	})
}

func TestRevocation_TwoDirectoriesAddUp(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.run(0, 1, 2)
		other := s.copyDirectory()
		alice, bob := s.revoked(s.ca, "admin/alice"), s.revoked(other, "admin/bob")
		s.install(s.ca.CAFile(), 0)
		s.install(other.CAFile(), 1)
		s.want(false, alice, 0, 1, 2)
		s.want(false, bob, 0, 1, 2)
		s.want(true, s.issue("admin/carol")(), 0, 1, 2)
		s.wantWarning(0, "")
	})
}

func TestRevocation_OfANewCAWaitsUntilItIsTrusted(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.run(0, 1, 2)
		former := s.issue("admin/alice")()
		s.must(s.ca.Replace(time.Hour))
		rotated := s.ca.CAFile()
		s.install(rotated, 0, 1)
		s.wantWarning(0, "")

		s.must(s.ca.RevokeName(former.ID))
		s.install(s.ca.CAFile(), 0)
		s.want(false, former, 0, 1)
		s.want(true, former, 2)
		s.wantWarning(2, "0 on lk3")

		s.install(rotated, 2)
		s.want(false, former, 2)
		s.wantWarning(2, "")
	})
}

func TestRevocation_CutsOffAServerUntilItsCertificateIsReplaced(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.run(0, 1, 2)
		bad := s.master()
		knows, learns := (bad+1)%3, (bad+2)%3
		// reaches reports whether one server's calls to another are answered.
		reaches := func(from, to int) bool {
			c, err := s.hosts[from].server.peers.client(s.config.Lock.Servers[to])
			s.must(err)
			_, err = c.Settings(t.Context(), &gulmv1.SettingsRequest{})
			return err == nil
		}
		check := func(want bool) {
			t.Helper()
			got := []bool{s.hosts[bad].server.Status().Quorate, reaches(bad, learns), reaches(learns, bad)}
			if slices.Contains(got, !want) || !s.hosts[learns].server.Status().Quorate {
				t.Errorf("in the quorum, calls, is called: %v, want all %v", got, want)
			}
		}
		check(true)

		id := s.hosts[bad].files.Load().ID
		s.must(s.ca.RevokeName(id))
		s.install(s.ca.CAFile(), knows)
		check(false)

		s.hosts[bad].files.Store(s.issue(id.String())()) // with the first CA file
		time.Sleep(3 * settleTime)
		check(true)
		s.wantWarning(bad, "")
	})
}

// The servers get new keys one at a time. If the first told the others, they would reject each other.
func TestRevocation_OfAllServersKeepsTheQuorum(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.run(0, 1, 2)
		for _, h := range s.hosts {
			s.must(s.ca.RevokeName(h.files.Load().ID))
		}
		s.readCA()
		for i, name := range s.config.Lock.Servers {
			s.hosts[i].files.Store(s.issue("server/" + name)())
			if time.Sleep(3 * settleTime); s.master() < 0 {
				t.Fatalf("no master after %s got its new key", name)
			}
		}
		s.wantWarning(0, "")
	})
}
