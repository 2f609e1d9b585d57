//go:build e2e

package gulmtest

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica"
)

// withBadDisks are the events that must be met with disks that forget and lie.
var withBadDisks = []string{
	"power lost", "disk lost the end of its log", "disk has older log", "disk has older term and vote", "disk has older snapshots", "disk lies",
	"server noticed that its disk lies", snapshotInstalled, "value block not valid", "disk replaced in doubt",
}

// TestSimulation_badDisks is TestSimulation with lock servers that lose their power, and one
// disk at a time that forgets or lies then. No two nodes write under incompatible locks, no stale value block
// is read as valid, and all nodes get back to work without an operator.
func TestSimulation_badDisks(t *testing.T) {
	t.Parallel()
	for seed := range Seeds(t, planned(1)) {
		synctest.Test(t, func(t *testing.T) { simulateBadDisks(t, seed) })
	}
}

func simulateBadDisks(t *testing.T, seed *Seed) {
	rnd := seed.Rand("shape")
	opt := ClusterOptions{Servers: []int{1, 3, 3, 3, 4, 5}[rnd.IntN(6)], Nodes: 2 + rnd.IntN(2)}
	opt.FenceServers = rnd.IntN(3) == 0
	opt.Settings = "fence_start_delay = 20" // a server that is gone for good is waited for so long
	if rnd.IntN(2) == 0 {
		opt.Tune = longLog
	}
	opt.Log = simulationLog(seed)
	c := NewCluster(t, seed.N, opt)
	defer c.Close()

	w := &Workload{Cluster: c, Seed: seed, Careful: rnd.IntN(2) == 0, Values: true}
	if rnd.IntN(3) == 0 {
		w.Journals = opt.Nodes
	}
	c.StartAll()
	c.AwaitMaster(time.Minute)
	for _, name := range c.NodeNames() {
		w.Boot(name)
	}
	x := &Chaos{Cluster: c, Workload: w, Seed: seed, BadDisks: true}
	x.Run(time.Duration(40+rnd.IntN(60)) * time.Second)
	c.Disk.Check(t)
}

// With longLog, a server takes a snapshot within two snapshotPeriod after snapshotEntries new entries.
const snapshotEntries, snapshotPeriod = 100, 3 * time.Second

// longLog makes servers keep a log that reaches back over several snapshots.
func longLog(cfg *replica.Config) {
	cfg.MaxInFlight, cfg.TrailingLogs, cfg.SnapshotThreshold, cfg.SnapshotInterval = 32, 400, snapshotEntries, snapshotPeriod
}
