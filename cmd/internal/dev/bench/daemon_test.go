//go:build e2e

package bench

import (
	"errors"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
)

// BenchmarkDaemonCost compares the CPU time of a node daemon that has many idle sessions with that of one that has 10.
func BenchmarkDaemonCost(b *testing.B) {
	b.Run("fenced", func(b *testing.B) { compareDaemons(b, 0) })
	b.Run("leased", func(b *testing.B) { compareDaemons(b, time.Minute) })
}

func compareDaemons(b *testing.B, lease time.Duration) {
	ctx, rounds, slice := b.Context(), proctest.Size(1, 5), time.Duration(proctest.Size(10, 1000))*time.Millisecond
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	servers, err := startServers(ctx, b.TempDir(), localcluster.Config{Nodes: localcluster.Names("n", 2), TLS: true})
	must(err)
	b.Cleanup(func() { must(servers.Close()) })
	must(servers.startDaemons(ctx))

	var crowds []*sessions
	var clocks []cpuClock
	for node, count := range []int{proctest.Size(20, 1000), 10} {
		login := servers.daemonLogin(node)
		login.Lease = lease
		crowd, err := open(ctx, &gulm{config: func(int) client.Config { return login }, wait: true}, count)
		must(err)
		must(crowd.warmUp(ctx, Load{Callers: count})) // a lease begins with the first grant
		crowds, clocks = append(crowds, crowd), append(clocks, servers.Machine(servers.Nodes[node]).Node().CPU)
	}
	defer func() { must(errors.Join(crowds[0].close(ctx), crowds[1].close(ctx))) }()

	idle, err := measureIdle(ctx, clocks, rounds, 20*slice) // the period in which a daemon inspects 1,000 applications
	must(err)
	var perPair [2][]float64
	for range rounds {
		for i, crowd := range crowds {
			var m *measured
			used, err := clocks[i].during(func() (err error) {
				m, err = crowd.run(ctx, Load{Callers: 1}, slice)
				return err
			})
			must(err)
			perPair[i] = append(perPair[i], milliseconds(used)/float64(m.times.count))
		}
	}
	b.Logf("idle: %v; %s against %s %% of a core", compare(idle[0], idle[1]), digits(median(idle[0])), digits(median(idle[1])))
	b.Logf("a pair: %v; %s against %s", compare(perPair[0], perPair[1]), inUnits(median(perPair[0])), inUnits(median(perPair[1])))
}
