//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server"
	"lock_gulmd/server/internal/replica"
)

// stores are where the benchmarks keep the log: in memory, to measure the program
// alone, and on disk, as in production.
var stores = []string{"memory", "disk"}

// BenchmarkPairs measures lock and unlock of uncontended resources, over loopback
// TCP, with three servers and the client library, for callers in one session and in
// many sessions with 16 callers each.
func BenchmarkPairs(b *testing.B) {
	for _, store := range stores {
		b.Run(store, func(b *testing.B) {
			r := newBenchCluster(b, store)
			for _, shape := range []struct{ sessions, callers int }{{1, 1}, {1, 16}, {1, 256}, {64, 16}} {
				b.Run(fmt.Sprintf("sessions=%d/callers=%d", shape.sessions, shape.sessions*shape.callers), func(b *testing.B) {
					spaces := r.join(b, shape.sessions)
					b.ReportAllocs()
					b.ResetTimer()
					r.pairs(b, spaces, shape.callers)
				})
			}
		})
	}
}

// BenchmarkHandOff measures how long a lock takes from its holder to the next of
// 16 sessions that wait for it.
func BenchmarkHandOff(b *testing.B) {
	for _, store := range stores {
		b.Run(store, func(b *testing.B) {
			r := newBenchCluster(b, store)
			spaces := r.join(b, 16)
			var left atomic.Int64
			left.Store(int64(b.N))
			b.ReportAllocs()
			b.ResetTimer()
			var all sync.WaitGroup
			for _, ls := range spaces {
				all.Go(func() {
					for left.Add(-1) >= 0 {
						l, err := ls.Lock(context.Background(), "hot", client.EX)
						if err == nil {
							err = l.Unlock()
						}
						if err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			all.Wait()
			b.StopTimer()
			report(b, "handoffs/s")
		})
	}
}

func report(b *testing.B, unit string) {
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), unit)
}

// benchCluster is three servers on loopback addresses.
type benchCluster struct {
	config  *ccs.Config
	servers []*server.Server
}

func newBenchCluster(b *testing.B, store string) *benchCluster {
	b.Helper()
	r := &benchCluster{config: benchConfig(b)}
	for _, s := range r.config.Servers() {
		core, err := net.Listen("tcp", s.CoreAddr)
		if err != nil {
			b.Fatal(err)
		}
		raft, err := net.Listen("tcp", s.RaftAddr)
		if err != nil {
			b.Fatal(err)
		}
		opt := server.Options{
			Cluster: r.config, Name: s.Name, Core: core, Raft: replica.OverTCP(raft, nil, nil), Insecure: true, Fencer: &fencetest.Switch{},
			Tune: func(c *replica.Config) { c.MinFree, c.WarnFree = 1, 1 },
		}
		if store == "memory" {
			opt.Memory = replica.NewMemory()
		} else {
			opt.Dir = b.TempDir()
		}
		srv, err := server.Open(opt)
		if err != nil {
			b.Fatal(err)
		}
		r.servers = append(r.servers, srv)
		b.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			defer cancel()
			_ = srv.Close(ctx)
		})
	}
	return r
}

// benchConfig finds two ports that are free on three loopback addresses, which
// differ between processes.
func benchConfig(b *testing.B) *ccs.Config {
	b.Helper()
	third := 10 + os.Getpid()%200
	ports := proctest.FreePorts(b, fmt.Sprintf("127.0.%d.1", third), 2)
	var nodes strings.Builder
	for i, name := range []string{"lk1", "lk2", "lk3", "n1", "n2"} {
		fmt.Fprintf(&nodes, "%s { ip_interfaces { lo = \"127.0.%d.%d\" } fence { power { switch { port = %q } } } }\n", name, third, i+1, name)
	}
	config, err := ccs.Parse(ccs.Source{
		Cluster: fmt.Appendf(nil, `cluster { name = "bench" lock_gulm { servers = ["lk1", "lk2", "lk3"] core_port = %d raft_port = %d heartbeat_rate = 5.0 } }`, ports[0], ports[1]),
		Nodes:   []byte("nodes {\n" + nodes.String() + "}\n"),
		Fence:   []byte(`fence_devices { switch { agent = "fence_sim" } }`),
	})
	if err != nil {
		b.Fatal(err)
	}
	return config
}

func (r *benchCluster) dial(ctx context.Context, node string) (*client.Node, error) {
	var addresses []string
	for _, s := range r.config.Servers() {
		addresses = append(addresses, s.CoreAddr)
	}
	return client.Dial(ctx, client.Config{Cluster: "bench", Node: node, Servers: addresses, BootID: "bench", Probes: []client.Probe{}})
}

// join logs sessions of node n1 in; they log out when the benchmark ends.
func (r *benchCluster) join(b *testing.B, sessions int) []*client.Lockspace {
	b.Helper()
	return r.joinAs(b, "n1", sessions)
}

func (r *benchCluster) joinAs(b *testing.B, node string, sessions int) []*client.Lockspace {
	b.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var spaces []*client.Lockspace
	for range sessions {
		n, err := r.dial(ctx, node)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			_ = n.Logout(ctx)
		})
		ls, err := n.Join(ctx, "fs", client.JoinOptions{})
		if err != nil {
			b.Fatal(err)
		}
		spaces = append(spaces, ls)
	}
	return spaces
}

// pairs does b.N pairs with so many callers on each lockspace.
func (r *benchCluster) pairs(b *testing.B, spaces []*client.Lockspace, callers int) {
	var left atomic.Int64
	left.Store(int64(b.N))
	var all sync.WaitGroup
	for i, ls := range spaces {
		for k := range callers {
			name := fmt.Sprintf("inode/%d/%d", i, k)
			all.Go(func() {
				for left.Add(-1) >= 0 {
					l, err := ls.Lock(context.Background(), name, client.EX)
					if err == nil {
						err = l.UnlockWait(context.Background())
					}
					if err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
	}
	all.Wait()
	b.StopTimer()
	report(b, "pairs/s")
}
