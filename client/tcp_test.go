package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
)

// certificate returns one that a CA has issued for a role and a name.
func certificate(t *testing.T, ca *identity.Authority, role identity.Role, name string) []tls.Certificate {
	t.Helper()
	key, err := identity.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.Issue(identity.ID{Cluster: ca.Cluster, Role: role, Name: name}, key.Public(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}}
}

// serveTCP starts one server of the fake on a real port.
func serveTCP(t *testing.T, c *fakeCluster, opts ...grpc.ServerOption) string {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &fakeServer{cluster: c, addr: lis.Addr().String(), lis: listen(), grpc: grpc.NewServer(opts...)}
	gulmv1.RegisterCoreServiceServer(s.grpc, s)
	gulmv1.RegisterLockServiceServer(s.grpc, s)
	c.servers[s.addr] = s
	c.master = s.addr
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = s.grpc.Serve(lis)
	}()
	t.Cleanup(func() {
		s.grpc.Stop()
		<-served
	})
	return s.addr
}

// TestNode_RealSocketsAndTLS uses no bubble: real connections with mutual authentication. No
// goroutine is left.
func TestNode_RealSocketsAndTLS(t *testing.T) {
	before := goleak.IgnoreCurrent()
	ca, err := identity.NewAuthority(fakeClusterName, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(ca.Newest())
	c := newFake(t, 0)
	c.rate, c.expiry = time.Minute, 3*time.Minute
	addr := serveTCP(t, c, grpc.Creds(credentials.NewTLS(&tls.Config{
		Certificates: certificate(t, ca, identity.Server, "lk1"), ClientCAs: pool,
		ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13,
	})))
	cfg := Config{
		Cluster: fakeClusterName, Node: "n1", Servers: []string{addr}, BootID: "b",
		TLS: &tls.Config{Certificates: certificate(t, ca, identity.Node, "n1"), RootCAs: pool, MinVersion: tls.VersionTLS13},
	}
	n, err := Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	ls := joinSpace(t, n)
	l := mustLock(t, ls, "r", EX)
	if err := l.UnlockWait(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := n.Logout(t.Context()); err != nil {
		t.Fatal(err)
	}

	cfg.TLS = nil // the server does not take it
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var attempts atomic.Int32
	cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		if attempts.Add(1) > 2 {
			cancel()
		}
		return dialTCP(ctx, addr)
	}
	_, err = Dial(ctx, cfg)
	wantErr(t, err, ErrUnavailable)
	for _, s := range c.servers {
		s.grpc.Stop()
	}
	goleak.VerifyNone(t, before)
}

// benchmarkLocks takes and unlocks locks from several goroutines. It measures the client, the fake,
// and a connection in memory.
func benchmarkLocks(b *testing.B, callers int) {
	c := newFake(b, 1)
	n, err := Dial(b.Context(), c.config("n1"))
	if err != nil {
		b.Fatal(err)
	}
	defer n.Close()
	ls, err := n.Join(b.Context(), "bench", JoinOptions{})
	if err != nil {
		b.Fatal(err)
	}
	messages := c.messages
	b.ReportAllocs()
	share := make(chan struct{}, b.N)
	for range b.N {
		share <- struct{}{}
	}
	close(share)
	failed := make(chan error, callers)
	b.ResetTimer()
	for i := range callers {
		go func() {
			name := string(rune('a' + i))
			for range share {
				l, err := ls.Lock(b.Context(), name, EX)
				if err != nil {
					failed <- err
					return
				}
				_ = l.Unlock()
			}
			failed <- nil
		}()
	}
	for range callers {
		if err := <-failed; err != nil {
			b.Fatal(err)
		}
	}
	b.StopTimer()
	b.ReportMetric(float64(c.requests)/float64(c.messages-messages), "requests/message")
}

func BenchmarkLock_1(b *testing.B)   { benchmarkLocks(b, 1) }
func BenchmarkLock_16(b *testing.B)  { benchmarkLocks(b, 16) }
func BenchmarkLock_256(b *testing.B) { benchmarkLocks(b, 256) }

// BenchmarkValid is the check before every write.
func BenchmarkValid(b *testing.B) {
	n := dialNode(b, newFake(b, 1), "n1")
	l := mustLock(b, joinSpace(b, n), "r", EX)
	b.ReportAllocs()
	for b.Loop() {
		if err := l.Valid(); err != nil {
			b.Fatal(err)
		}
	}
}
