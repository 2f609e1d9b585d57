package server_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/replica"
)

// issuer is the certificate authority of the cluster "safe".
type issuer struct {
	*identity.Authority
	t *testing.T
}

func newIssuer(t *testing.T) *issuer {
	t.Helper()
	ca, err := identity.NewAuthority("safe", 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return &issuer{ca, t}
}

// issue makes a certificate for a name such as gulm://safe/node/n1, valid for an hour.
func (a *issuer) issue(name string) tls.Certificate {
	a.t.Helper()
	cluster, who, _ := strings.Cut(strings.TrimPrefix(name, "gulm://"), "/")
	id, err := identity.Parse(cluster, who)
	if err != nil {
		a.t.Fatal(err)
	}
	key, err := identity.NewKey()
	if err != nil {
		a.t.Fatal(err)
	}
	cert, err := a.Issue(id, key.Public(), time.Hour)
	if err != nil {
		a.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
}

// malformed signs a certificate that the authority would not issue: one that has expired, or has any names.
func (a *issuer) malformed(valid time.Duration, names ...string) tls.Certificate {
	a.t.Helper()
	keys, err := a.KeyFile()
	if err != nil {
		a.t.Fatal(err)
	}
	ca, err := tls.X509KeyPair(a.CAFile(), keys)
	if err != nil {
		a.t.Fatal(err)
	}
	pair := a.issue("gulm://safe/admin/alice")
	template := *pair.Leaf
	template.NotAfter, template.URIs = time.Now().Add(valid), nil
	for _, name := range names {
		uri, err := url.Parse(name)
		if err != nil {
			a.t.Fatal(err)
		}
		template.URIs = append(template.URIs, uri)
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, a.Newest(), template.PublicKey, ca.PrivateKey)
	if err != nil {
		a.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: pair.PrivateKey}
}

func (a *issuer) pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.Newest())
	return pool
}

// credentials returns those of a server with a certificate for a name.
func (a *issuer) credentials(name string) func() *identity.Credentials {
	a.t.Helper()
	pair := a.issue(name)
	id, err := identity.Of(pair.Leaf)
	if err != nil {
		a.t.Fatal(err)
	}
	c := &identity.Credentials{ID: id, Pair: &pair, Authorities: &identity.Authorities{Roots: a.pool()}}
	return func() *identity.Credentials { return c }
}

// singleServer is one server on a network of its own.
type singleServer struct {
	t      *testing.T
	net    *gulmtest.Network
	server *server.Server
	ca     *issuer
	logs   *logRecorder
}

const loneConfig = `cluster { name = "safe" lock_gulm { servers = ["lk1"] } }`

func parse(t *testing.T, cluster string) *ccs.Config {
	t.Helper()
	config, err := ccs.Parse(ccs.Source{
		Cluster: []byte(cluster),
		Nodes: []byte(`nodes {
			lk1 { ip_interfaces { eth0 = "127.0.1.1" } fence { power { switch { port = "lk1" } } } }
			n1 { ip_interfaces { eth0 = "127.0.2.1" } fence { power { switch { port = "n1" } } } }
			n2 { ip_interfaces { eth0 = "127.0.2.2" } fence { power { switch { port = "n2" } } } }
		}`),
		Fence: []byte(`fence_devices { switch { agent = "fence_sim" } }`),
	})
	if err != nil {
		t.Fatal(err)
	}
	return config
}

// single runs a test against a lone server; with certificates unless insecure.
func single(t *testing.T, change func(*server.Options), test func(t *testing.T, s *singleServer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &singleServer{t: t, net: gulmtest.NewNetwork(1), logs: newLogRecorder()}
		defer s.net.Close()
		core, err := s.net.Host("lk1").Listen(":40040")
		if err != nil {
			t.Fatal(err)
		}
		raftListener, err := s.net.Host("lk1").Listen(":40041")
		if err != nil {
			t.Fatal(err)
		}
		s.ca = newIssuer(t)
		opt := server.Options{
			Cluster: parse(t, loneConfig), Name: "lk1", Memory: replica.NewMemory(), Core: core, Raft: noPeers{raftListener},
			Credentials: s.ca.credentials("gulm://safe/server/lk1"),
			Fencer:      gulmtest.NewPowerSwitch(s.net, gulmtest.NewDisk(1), func(string) uint64 { return 1 }), Log: slog.New(s.logs),
			Version: "test",
		}
		if change != nil {
			change(&opt)
		}
		if s.server, err = server.Open(opt); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = s.server.Close(context.Background()) }()
		for !s.server.Serving() {
			time.Sleep(100 * time.Millisecond)
		}
		test(t, s)
	})
}

// noPeers is a stream layer of a server without peers.
type noPeers struct{ net.Listener }

// Dial implements replica.StreamLayer.
func (noPeers) Dial(address string, _ time.Duration) (net.Conn, error) {
	return nil, fmt.Errorf("no host at %s", address)
}

func insecurely(o *server.Options) { o.Credentials, o.Insecure = nil, true }

// dial connects with credentials.
func (s *singleServer) dial(creds credentials.TransportCredentials) *grpc.ClientConn {
	s.t.Helper()
	c, err := grpc.NewClient("passthrough:///lk1:40040", grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(s.net.Host("caller").Dialer()), grpc.WithDisableServiceConfig())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// as connects with certificates, if any.
func (s *singleServer) as(certs ...tls.Certificate) *grpc.ClientConn {
	s.t.Helper()
	return s.dial(credentials.NewTLS(&tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: certs, RootCAs: s.ca.pool(), InsecureSkipVerify: true,
	}))
}

// role is the role in a client's certificate.
type role string

const (
	asNode     role = "node/n1"
	asServer   role = "server/lk1"
	asAdmin    role = "admin/alice"
	asObserver role = "observer/bob"
)

// The table is written by hand, so that a change of the real one is noticed.
var allowed = map[string][]role{
	"/gulm.v1.LockService/Session":           {asNode},
	"/gulm.v1.CoreService/Locate":            {asNode, asServer, asAdmin, asObserver},
	"/gulm.v1.CoreService/Login":             {asNode},
	"/gulm.v1.CoreService/Logout":            {asNode},
	"/gulm.v1.CoreService/ReportKill":        {asNode},
	"/gulm.v1.CoreService/Nodes":             {asNode, asServer, asAdmin, asObserver},
	"/gulm.v1.CoreService/Watch":             {asNode, asServer, asAdmin, asObserver},
	"/gulm.v1.AdminService/Status":           {asNode, asServer, asAdmin, asObserver},
	"/gulm.v1.AdminService/Locks":            {asNode, asServer, asAdmin, asObserver},
	"/gulm.v1.AdminService/Lockspaces":       {asNode, asServer, asAdmin, asObserver},
	"/gulm.v1.AdminService/Journals":         {asNode, asServer, asAdmin, asObserver},
	"/gulm.v1.AdminService/Fences":           {asNode, asServer, asAdmin, asObserver},
	"/gulm.v1.AdminService/Events":           {asNode, asServer, asAdmin, asObserver},
	"/gulm.v1.AdminService/Upgrade":          {asNode, asServer, asAdmin, asObserver},
	"/gulm.v1.AdminService/Configuration":    {asServer, asAdmin, asObserver},
	"/gulm.v1.AdminService/Configure":        {asAdmin},
	"/gulm.v1.AdminService/SaveState":        {asAdmin},
	"/gulm.v1.AdminService/Shutdown":         {asAdmin},
	"/gulm.v1.AdminService/ForceExpire":      {asAdmin},
	"/gulm.v1.AdminService/DropValues":       {asAdmin},
	"/gulm.v1.AdminService/DrainNode":        {asAdmin},
	"/gulm.v1.AdminService/EndJob":           {asAdmin},
	"/gulm.v1.AdminService/EndHold":          {asAdmin},
	"/gulm.v1.AdminService/AcknowledgeFence": {asAdmin},
	"/gulm.v1.PeerService/Settings":          {asServer},
	"/gulm.v1.PeerService/Enter":             {asServer},
	"/gulm.v1.PeerService/Leave":             {asServer},
	"/grpc.health.v1.Health/Check":           {asNode, asServer, asAdmin, asObserver},
	"/grpc.health.v1.Health/Watch":           {asNode, asServer, asAdmin, asObserver},
	"/grpc.health.v1.Health/List":            {asNode, asServer, asAdmin, asObserver},
}

// TestS8_EveryMethodAsEveryRole calls each method with the certificate of each role
// and an empty request: a role without permission is refused before the request is
// checked.
func TestS8_EveryMethodAsEveryRole(t *testing.T) {
	single(t, nil, func(t *testing.T, s *singleServer) {
		for _, r := range []role{asNode, asServer, asAdmin, asObserver} {
			conn := s.as(s.ca.issue("gulm://safe/" + string(r)))
			for method, roles := range allowed {
				if method == "/gulm.v1.AdminService/Shutdown" && slices.Contains(roles, r) {
					continue // it would work
				}
				err := call(t.Context(), conn, method)
				if refused := status.Code(err) == codes.PermissionDenied && is(err, gulmerr.ErrPermission); refused == slices.Contains(roles, r) {
					t.Errorf("%s as %s: %v", method, r, err)
				}
				if status.Code(err) == codes.Unimplemented {
					t.Errorf("%s does not exist", method)
				}
			}
		}
		if n := len(s.logs.find("call refused")); n < 20 {
			t.Errorf("only %d refusals are in the log", n)
		}
		conn := s.as(s.ca.issue("gulm://safe/admin/alice"))
		if _, err := gulmv1.NewAdminServiceClient(conn).Shutdown(t.Context(), &gulmv1.ShutdownRequest{}); err != nil {
			t.Errorf("shutdown as admin: %v", err)
		}
	})
}

// call calls any method with an empty request and waits for its first answer, or
// for a moment.
func call(ctx context.Context, conn *grpc.ClientConn, method string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
	if err != nil {
		return err
	}
	_ = stream.SendMsg(&gulmv1.LocateRequest{}) // empty on the wire, as every empty message
	_ = stream.CloseSend()
	return stream.RecvMsg(&healthpb.HealthListResponse{})
}

// TestS8_StrangersAreRefused: without a certificate, in plain text, from another
// CA, expired, of another cluster, with no or several names, or an odd one.
func TestS8_StrangersAreRefused(t *testing.T) {
	single(t, nil, func(t *testing.T, s *singleServer) {
		other := newIssuer(t)
		for name, conn := range map[string]*grpc.ClientConn{
			"plain text":     s.dial(insecure.NewCredentials()),
			"no certificate": s.as(),
			"other CA":       s.as(other.issue("gulm://safe/admin/alice")),
			"expired":        s.as(s.ca.malformed(-time.Minute, "gulm://safe/admin/alice")),
			"other cluster":  s.as(s.ca.issue("gulm://evil/admin/alice")),
			"no name":        s.as(s.ca.malformed(time.Hour)),
			"two names":      s.as(s.ca.malformed(time.Hour, "gulm://safe/node/n1", "gulm://safe/admin/alice")),
			"foreign scheme": s.as(s.ca.malformed(time.Hour, "spiffe://safe/admin/alice")),
			"unknown role":   s.as(s.ca.malformed(time.Hour, "gulm://safe/root/alice")),
			"role only":      s.as(s.ca.malformed(time.Hour, "gulm://safe/admin")),
			"empty name":     s.as(s.ca.malformed(time.Hour, "gulm://safe/admin/")),
			"long path":      s.as(s.ca.malformed(time.Hour, "gulm://safe/admin/alice/node")),
		} {
			for method := range allowed {
				err := call(t.Context(), conn, method)
				if code := status.Code(err); code != codes.PermissionDenied && code != codes.Unavailable {
					t.Errorf("%s: %s: %v", name, method, err)
				}
			}
		}
		if !s.server.Serving() {
			t.Error("the server was disturbed")
		}
		proper := s.as(s.ca.malformed(time.Hour, "gulm://safe/admin/alice"))
		if _, err := gulmv1.NewAdminServiceClient(proper).Status(t.Context(), &gulmv1.StatusRequest{}); err != nil {
			t.Errorf("a certificate that is signed in the same way, with a proper name: %v", err)
		}
	})
}

// TestS8_NodesSpeakForThemselvesOnly: a node can use neither the name nor the
// session of another one, even with its login ID.
func TestS8_NodesSpeakForThemselvesOnly(t *testing.T) {
	single(t, nil, func(t *testing.T, s *singleServer) {
		ctx := t.Context()
		own, foreign := s.as(s.ca.issue("gulm://safe/node/n1")), s.as(s.ca.issue("gulm://safe/node/n2"))
		login := &gulmv1.LoginRequest{Cluster: "safe", Node: "n1", BootId: "b", LoginId: slices.Repeat([]byte{1}, 16)}
		if _, err := gulmv1.NewCoreServiceClient(foreign).Login(ctx, login); !is(err, gulmerr.ErrPermission) {
			t.Errorf("n2 logged in as n1: %v", err)
		}
		reply, err := gulmv1.NewCoreServiceClient(own).Login(ctx, login)
		if err != nil {
			t.Fatal(err)
		}
		thief := gulmv1.NewCoreServiceClient(foreign)
		if _, err := thief.Logout(ctx, &gulmv1.LogoutRequest{Session: reply.GetSession(), LoginId: login.GetLoginId()}); !is(err, gulmerr.ErrPermission) {
			t.Errorf("logout: %v", err)
		}
		r := &raw{t: t, conn: foreign}
		first := &gulmv1.SessionRequest{Attach: &gulmv1.Attach{Session: reply.GetSession(), LoginId: login.GetLoginId()}}
		if _, err := r.open(ctx, first); !is(err, gulmerr.ErrPermission) {
			t.Errorf("attach: %v", err)
		}
		r.conn = own
		if _, err := r.open(ctx, first); err != nil {
			t.Errorf("own attach: %v", err)
		}
		peer := gulmv1.NewPeerServiceClient(s.as(s.ca.issue("gulm://safe/server/lk2")))
		if _, err := peer.Leave(ctx, &gulmv1.LeaveRequest{Server: "lk1", Force: true}); !is(err, gulmerr.ErrPermission) {
			t.Errorf("lk2 logged lk1 out: %v", err)
		}
		if _, err := peer.Leave(ctx, &gulmv1.LeaveRequest{Server: "lk2", Force: true}); !is(err, gulmerr.ErrUnknownNode) {
			t.Errorf("a server that is not in the cluster logged out: %v", err)
		}
		if _, err := gulmv1.NewAdminServiceClient(s.as(s.ca.issue("gulm://safe/admin/alice"))).ForceExpire(ctx,
			&gulmv1.ForceExpireRequest{Node: "n1", Reason: "test"}); err != nil {
			t.Errorf("admin: %v", err)
		}
	})
}

// TestS8_AuditNamesCertificate: an admin cannot acknowledge a fence under another
// admin's name.
func TestS8_AuditNamesCertificate(t *testing.T) {
	stuck := func(o *server.Options) {
		p := gulmtest.NewPowerSwitch(gulmtest.NewNetwork(2), gulmtest.NewDisk(1), func(string) uint64 { return 1 })
		p.Set("n1", behaviourHang)
		o.Fencer = p
	}
	single(t, stuck, func(t *testing.T, s *singleServer) {
		ctx := t.Context()
		node := gulmv1.NewCoreServiceClient(s.as(s.ca.issue("gulm://safe/node/n1")))
		if _, err := node.Login(ctx, &gulmv1.LoginRequest{Cluster: "safe", Node: "n1", BootId: "b", LoginId: slices.Repeat([]byte{1}, 16)}); err != nil {
			t.Fatal(err)
		}
		admin := gulmv1.NewAdminServiceClient(s.as(s.ca.issue("gulm://safe/admin/alice")))
		if _, err := admin.ForceExpire(ctx, &gulmv1.ForceExpireRequest{Node: "n1", Reason: "test"}); err != nil {
			t.Fatal(err)
		}
		if _, err := admin.AcknowledgeFence(ctx, &gulmv1.AcknowledgeFenceRequest{Node: "n1", Operator: "bob"}); err != nil {
			t.Fatal(err)
		}
		if len(s.logs.find("fence acknowledged", "operator=alice")) != 1 {
			t.Errorf("the log has %v", s.logs.find("fence acknowledged"))
		}
	})
}

// TestS8_DevelopmentMode: clients are not authenticated; the mode excludes
// certificates.
func TestS8_DevelopmentMode(t *testing.T) {
	single(t, insecurely, func(t *testing.T, s *singleServer) {
		conn := s.dial(insecure.NewCredentials())
		for method := range allowed {
			if method == "/gulm.v1.AdminService/Shutdown" {
				continue
			}
			if err := call(t.Context(), conn, method); is(err, gulmerr.ErrPermission) {
				t.Errorf("%s: %v", method, err)
			}
		}
	})
	core := noPeers{&net.TCPListener{}}
	for _, opt := range []server.Options{
		{},
		{Cluster: parse(t, loneConfig), Core: core, Raft: core, Name: "lk1"},
		{Cluster: parse(t, loneConfig), Core: core, Raft: core, Name: "lk1", Credentials: func() *identity.Credentials { return nil }, Insecure: true},
		{Cluster: parse(t, loneConfig), Core: core, Raft: core, Name: "n1", Insecure: true},
	} {
		if s, err := server.Open(opt); err == nil {
			_ = s.Close(t.Context())
			t.Errorf("opened with %+v", opt)
		}
	}
}
