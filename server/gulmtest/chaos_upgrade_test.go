//go:build e2e

package gulmtest

import (
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/state"
)

// TestSimulation_nextLevel replaces the programs of lock servers at random, among all other faults. No
// server meets a command or a snapshot that its program does not know: it would stop, and the cluster
// would not recover. With the build tag nextlevel there are such commands.
func TestSimulation_nextLevel(t *testing.T) {
	for seed := range Seeds(t, planned(3)) {
		synctest.Test(t, func(t *testing.T) { simulateUpgrade(t, seed) })
	}
}

func simulateUpgrade(t *testing.T, seed *Seed) {
	rnd := seed.Rand("shape")
	opt := ClusterOptions{Servers: []int{3, 3, 5}[rnd.IntN(3)], Spares: 2, Nodes: 2, Level: oldLevel, FenceServers: rnd.IntN(2) == 0}
	opt.Settings = "fence_start_delay = 20"
	opt.Tune = longLog
	if *simLog {
		opt.Log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	c := NewCluster(t, seed.N, opt)
	defer c.Close()
	w := &Workload{Cluster: c, Seed: seed, Careful: rnd.IntN(2) == 0}
	c.StartAll()
	c.AwaitMaster(time.Minute)
	for _, name := range c.NodeNames() {
		w.Boot(name)
	}
	x := &Chaos{Cluster: c, Workload: w, Seed: seed, Upgrade: true, Reconfigure: rnd.IntN(2) == 0}
	x.Run(time.Duration(40+rnd.IntN(60)) * time.Second)
	c.Disk.Check(t)

	for _, name := range c.Config.Lock.Servers {
		c.Server(name).View(func(s *state.State) {
			if s.Level() != oldLevel {
				t.Errorf("%s has level %d", name, s.Level())
			}
		})
	}
}
