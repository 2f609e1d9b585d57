//go:build e2e

package server_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/replica"
)

// tlsCluster is three servers with certificates, on a network of their own.
type tlsCluster struct {
	t       *testing.T
	net     *gulmtest.Network
	ca      *issuer
	config  *ccs.Config
	logs    *logRecorder
	servers map[string]*server.Server
	disks   map[string]*replica.Memory
}

func (c *tlsCluster) address(host string) string {
	for name, address := range map[string]string{"lk1": "127.0.1.1", "lk2": "127.0.1.2", "lk3": "127.0.1.3", "n1": "127.0.2.1"} {
		if address == host {
			return name
		}
	}
	return host
}

func (c *tlsCluster) dialer(host string) func(context.Context, string) (net.Conn, error) {
	dial := c.net.Host(host).Dialer()
	return func(ctx context.Context, address string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		return dial(ctx, c.address(host)+":"+port)
	}
}

// tlsLayer is a stream layer with certificates on the simulated network.
type tlsLayer struct {
	net.Listener
	dial func(context.Context, string) (net.Conn, error)
	conf *tls.Config // for Dial
}

// Dial implements replica.StreamLayer.
func (l tlsLayer) Dial(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := l.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	t := tls.Client(conn, l.conf)
	if err := t.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return t, nil
}

// start starts a server with a certificate of the given name.
func (c *tlsCluster) start(name, certificate string) {
	c.t.Helper()
	if c.disks[name] == nil {
		c.disks[name] = replica.NewMemory()
	}
	core, err := c.net.Host(name).Listen(":40040")
	if err != nil {
		c.t.Fatal(err)
	}
	listener, err := c.net.Host(name).Listen(":40041")
	if err != nil {
		c.t.Fatal(err)
	}
	current := c.ca.credentials(certificate)
	if c.disks[name] == nil {
		c.disks[name] = replica.NewMemory()
	}
	s, err := server.Open(server.Options{
		Cluster: c.config, Name: name, Memory: c.disks[name], Core: core, Credentials: current, Dial: c.dialer(name),
		Raft:   tlsLayer{tls.NewListener(listener, identity.Listening(current, nil)), c.dialer(name), identity.Dialing(current, nil)},
		Fencer: gulmtest.NewPowerSwitch(c.net, gulmtest.NewDisk(1), func(string) uint64 { return 1 }), Log: slog.New(c.logs).With("host", name),
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.servers[name] = s
}

func (c *tlsCluster) close() {
	for _, s := range c.servers {
		_ = s.Close(context.Background())
	}
	c.net.Close()
}

func withTLSCluster(t *testing.T, test func(t *testing.T, c *tlsCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &tlsCluster{t: t, net: gulmtest.NewNetwork(1), logs: newLogRecorder(), servers: map[string]*server.Server{}, disks: map[string]*replica.Memory{}}
		c.ca = newIssuer(t)
		nodes := ""
		for name, address := range map[string]string{"lk1": "127.0.1.1", "lk2": "127.0.1.2", "lk3": "127.0.1.3", "n1": "127.0.2.1"} {
			nodes += fmt.Sprintf("%s { ip_interfaces { eth0 = %q } fence { power { switch { port = %q } } } }\n", name, address, name)
		}
		var err error
		c.config, err = ccs.Parse(ccs.Source{
			Cluster: []byte(`cluster { name = "safe" lock_gulm { servers = ["lk1", "lk2", "lk3"] } }`),
			Nodes:   []byte("nodes {" + nodes + "}"), Fence: []byte(`fence_devices { switch { agent = "fence_sim" } }`),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.close()
		test(t, c)
	})
}

// TestS8_ServersAndNodesWithCertificatesWork: servers elect a master and a node
// takes a lock.
func TestS8_ServersAndNodesWithCertificatesWork(t *testing.T) {
	withTLSCluster(t, func(t *testing.T, c *tlsCluster) {
		for _, name := range c.config.Lock.Servers {
			c.start(name, "gulm://safe/server/"+name)
		}
		time.Sleep(10 * time.Second)
		quorate := 0
		for _, s := range c.servers {
			if s.Status().Quorate {
				quorate++
			}
		}
		if quorate != 3 {
			t.Fatalf("%d servers are quorate; %v", quorate, c.logs.find("servers refuse each other"))
		}
		n, err := client.Dial(t.Context(), client.Config{
			Cluster: "safe", Node: "n1", Servers: []string{"127.0.1.1:40040", "127.0.1.2:40040", "127.0.1.3:40040"}, BootID: "b",
			Probes: []client.Probe{}, Dialer: c.dialer("n1"), TLS: &tls.Config{
				MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{c.ca.issue("gulm://safe/node/n1")},
				RootCAs: c.ca.pool(),
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		lockAndLogOut(t, n)
	})
}

// lockAndLogOut takes a lock as a node that has just logged in.
func lockAndLogOut(t *testing.T, n *client.Node) {
	t.Helper()
	ls, err := n.Join(t.Context(), "fs", client.JoinOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ls.Lock(t.Context(), "r", client.EX); err != nil {
		t.Fatal(err)
	}
	if err := n.Logout(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestRenewedCertificateIsShown: the lock servers learn when a renewed certificate ends, while the stream goes on, and warn
// of its end.
func TestRenewedCertificateIsShown(t *testing.T) {
	withTLSCluster(t, func(t *testing.T, c *tlsCluster) {
		for _, name := range c.config.Lock.Servers {
			c.start(name, "gulm://safe/server/"+name)
		}
		var current atomic.Pointer[identity.Credentials]
		current.Store(c.ca.credentials("gulm://safe/node/n1")())
		n, err := client.Dial(t.Context(), client.Config{
			Cluster: "safe", Node: "n1", Servers: []string{"127.0.1.1:40040", "127.0.1.2:40040", "127.0.1.3:40040"}, BootID: "b",
			Probes: []client.Probe{}, Dialer: c.dialer("n1"), TLS: identity.Dialing(current.Load, nil),
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		current.Store(c.ca.credentials("gulm://safe/node/n1")())
		time.Sleep(2 * time.Minute)

		conn, err := client.Internal().Machine(n).Connect(n.Master())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		status, err := gulmv1.NewAdminServiceClient(conn).Status(t.Context(), &gulmv1.StatusRequest{})
		if err != nil {
			t.Fatal(err)
		}
		want := current.Load().Pair.Leaf.NotAfter.UnixMilli()
		for _, node := range status.GetNodes() {
			if node.GetName() == "n1" && node.GetCertificateEndsMs() != want {
				t.Errorf("the certificate ends at %d, want %d", node.GetCertificateEndsMs(), want)
			}
		}
		for event := range n.Events() {
			if event.Kind == client.EventDisconnected {
				t.Errorf("the stream was interrupted: %v", event.Err)
			}
			if len(n.Events()) == 0 {
				break
			}
		}
		if c.logs.find("certificate expires soon") == nil {
			t.Error("the log does not warn")
		}
		if err := n.Logout(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestS8_OnlyServersReachTheLog: the certificate of a node, of an admin or of
// another server gives no access to the replicated log.
func TestS8_OnlyServersReachTheLog(t *testing.T) {
	for _, certificate := range []string{
		"gulm://safe/node/lk3", "gulm://safe/admin/lk3", "gulm://safe/observer/lk3", "gulm://safe/server/lk4", "gulm://other/server/lk3",
		"gulm://safe/server/lk2",
	} {
		t.Run(certificate, func(t *testing.T) {
			withTLSCluster(t, func(t *testing.T, c *tlsCluster) {
				for _, name := range c.config.Lock.Servers {
					c.start(name, "gulm://safe/server/"+name)
				}
				time.Sleep(10 * time.Second)

				if err := c.servers["lk3"].Close(t.Context()); err != nil {
					t.Fatal(err)
				}
				c.start("lk3", certificate)
				applied := c.servers["lk3"].Status().AppliedIndex
				time.Sleep(20 * time.Second)
				if s := c.servers["lk3"].Status(); s.Quorate || s.Leading || s.AppliedIndex > applied {
					t.Errorf("lk3 says %+v", s)
				}
				if !c.servers["lk1"].Status().Quorate || !c.servers["lk2"].Status().Quorate {
					t.Error("the true servers have no quorum")
				}
			})
		})
	}
}
