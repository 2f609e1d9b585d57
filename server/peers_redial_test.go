//go:build e2e

package server

import (
	"context"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/ccs"
)

// TestPeers_RedialFitsTheGracePeriod: a standby forwards heartbeats over a connection that it keeps. However long the other
// server has been away, the next attempt to connect comes early in the grace period that it would give as the master.
func TestPeers_RedialFitsTheGracePeriod(t *testing.T) {
	cluster := clusterOfPeer(t)
	for name, fail := range map[string]func(context.Context) error{
		"refused":   func(context.Context) error { return syscall.ECONNREFUSED },
		"no answer": func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				last, longest := time.Now(), time.Duration(0)
				attempt := func() {
					mu.Lock()
					defer mu.Unlock()
					last, longest = time.Now(), max(longest, time.Since(last))
				}
				p := newPeers(&Options{Dial: func(ctx context.Context, _ string) (net.Conn, error) {
					attempt()
					return nil, fail(ctx)
				}}, func() *ccs.Config { return cluster })
				defer p.close()
				conn, err := p.connection("lk2")
				if err != nil {
					t.Fatal(err)
				}
				conn.Connect()
				time.Sleep(5 * time.Minute)
				attempt()
				mu.Lock()
				defer mu.Unlock()
				if longest > cluster.Expiry()/2 {
					t.Errorf("%v between two attempts, the expiry time is %v", longest, cluster.Expiry())
				}
			})
		})
	}
}

// A standby opens its connection to the master in advance. Once gRPC has closed it as idle, a firewall may admit no new one.
func TestPeers_UnusedConnectionStaysOpen(t *testing.T) {
	cluster := clusterOfPeer(t)
	synctest.Test(t, func(t *testing.T) {
		listener, server := bufconn.Listen(1<<16), grpc.NewServer()
		defer server.Stop()
		go func() { _ = server.Serve(listener) }()
		dial := func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }
		conn, err := newPeers(&Options{Dial: dial}, func() *ccs.Config { return cluster }).connect("lk2")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Connect()
		time.Sleep(90 * time.Minute)
		if state := conn.GetState(); state != connectivity.Ready {
			t.Errorf("the connection is %v", state)
		}
	})
}

func clusterOfPeer(t *testing.T) *ccs.Config {
	t.Helper()
	cluster, err := ccs.Parse(ccs.Source{
		Cluster: []byte(`cluster { name = "c" lock_gulm { servers = ["lk2"] heartbeat_rate = 1.0 allowed_misses = 2 fence_servers = "no" } }`),
		Nodes:   []byte(`nodes { lk2 { ip_interfaces { lo = "127.0.0.2" } } }`),
		Fence:   []byte(`fence_devices { }`),
	})
	if err != nil {
		t.Fatal(err)
	}
	return cluster
}
