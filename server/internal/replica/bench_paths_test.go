//go:build e2e

package replica

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"lock_gulmd/server/internal/replica/replicatest"
)

type twoNetworks struct {
	*replicatest.TwoNetworks
	servers []*Replica
}

// start starts three servers with the default timeouts, and returns their leader.
func (n *twoNetworks) start() *Replica {
	var peers []Peer
	var layers []StreamLayer
	for i := range 3 {
		l, addresses := n.Listen(func(l net.Listener) replicatest.StreamLayer { return OverTCP(l, nil, nil) })
		layers, peers = append(layers, l), append(peers, Peer{Name: fmt.Sprint("lk", i+1), RaftAddr: addresses})
	}
	for i, p := range peers {
		cfg := Config{Cluster: "two", Server: p.Name, Servers: peers, Stream: layers[i], Memory: NewMemory(), Fatal: func(err error) { n.TB.Error(err) }}
		r, err := Open(cfg, &forgetful{})
		if err != nil {
			n.TB.Fatal(err)
		}
		n.servers = append(n.servers, r)
	}
	for ; ; time.Sleep(10 * time.Millisecond) {
		for _, r := range n.servers {
			if r.Status().Leading && r.Barrier(n.TB.Context()) == nil {
				return r
			}
		}
	}
}

// longestSilence watches the followers for some time, and returns the longest time without a message of their leader.
func (n *twoNetworks) longestSilence(during time.Duration) (longest time.Duration) {
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		for _, r := range n.servers {
			if now := r.succession.SightLeader(); now.Leader != "" {
				longest = max(longest, time.Since(now.Heard))
			}
		}
	}
	return longest
}

// BenchmarkNetworkLoss reports for how long followers hear nothing of their leader when the network in use fails, and how
// often that causes a failover.
func BenchmarkNetworkLoss(b *testing.B) {
	var failovers float64
	var sum, longest time.Duration
	for b.Loop() {
		n := &twoNetworks{TwoNetworks: &replicatest.TwoNetworks{TB: b}}
		leader := n.start()
		var callers sync.WaitGroup
		for range 4 { // they fill raft's pool of connections
			callers.Go(func() {
				for range 200 {
					_, _ = leader.Barrier(b.Context()), leader.VerifyLeader(b.Context())
				}
			})
		}
		callers.Wait()
		term := leader.raft.CurrentTerm()
		n.Cut()
		silence := n.longestSilence(2 * time.Second)
		sum, longest = sum+silence, max(longest, silence)
		if leader.raft.CurrentTerm() != term || !leader.Status().Leading {
			failovers++
		}
		for _, r := range n.servers {
			_ = r.Close(context.Background())
		}
	}
	b.ReportMetric(failovers/float64(b.N), "failovers/op")
	b.ReportMetric(float64(sum.Milliseconds())/float64(b.N), "mean-silence-ms")
	b.ReportMetric(float64(longest.Milliseconds()), "max-silence-ms")
}
