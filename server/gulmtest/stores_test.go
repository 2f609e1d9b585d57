//go:build e2e

package gulmtest

import (
	"context"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica"
)

// snapshotInstalled is counted when a standby has caught up from the master's snapshot.
const snapshotInstalled = "snapshot installed"

// shortLog makes servers take snapshots all the time, so that one that is away for seconds needs one.
func shortLog(cfg *replica.Config) {
	cfg.MaxInFlight, cfg.TrailingLogs, cfg.SnapshotThreshold, cfg.SnapshotInterval = 16, 32, 40, time.Second
}

// countingLog counts installed snapshots, and shows the servers' logs with -simlog.
type countingLog struct {
	slog.Handler
	sometimes *Sometimes
}

func simulationLog(seed *Seed) *slog.Logger {
	shown := slog.DiscardHandler
	if *simLog {
		shown = slog.NewTextHandler(os.Stderr, nil)
	}
	return slog.New(countingLog{shown, &seed.Campaign.Sometimes})
}

func (countingLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }

func (h countingLog) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "server has caught up from a snapshot" {
		h.sometimes.Hit(snapshotInstalled)
	}
	return h.Handler.Handle(ctx, r)
}

func (h countingLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return countingLog{h.Handler.WithAttrs(attrs), h.sometimes}
}

// TestSimulation_realStores kills servers and cuts their power, on the WAL and on raft-boltdb. Each schedule begins with a standby that
// needs a snapshot.
func TestSimulation_realStores(t *testing.T) {
	for _, store := range []string{replica.LogStoreWAL, replica.LogStoreBolt} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			for seed := range Seeds(t, planned(6)) {
				synctest.Test(t, func(t *testing.T) { simulateRealStores(t, seed, store) })
			}
		})
	}
}

func simulateRealStores(t *testing.T, seed *Seed, store string) {
	rnd := seed.Rand("shape")
	c := NewCluster(t, seed.N, ClusterOptions{
		Servers: []int{3, 3, 5}[rnd.IntN(3)], Nodes: 2 + rnd.IntN(2), FenceServers: rnd.IntN(3) == 0, Settings: "fence_start_delay = 20",
		LogStore: store, Tune: shortLog, Log: simulationLog(seed),
	})
	defer c.Close()
	w := &Workload{Cluster: c, Seed: seed, Careful: rnd.IntN(2) == 0}
	c.StartAll()
	standby := "lk1"
	if c.AwaitMaster(time.Minute) == standby {
		standby = "lk2"
	}
	for _, name := range c.NodeNames() {
		w.Boot(name)
	}

	installed := seed.Campaign.Sometimes.Count(snapshotInstalled)
	missed := c.Server(standby).Status().LastIndex + 300 // more than raft's cache and the trailing entries
	c.KillServer(standby)
	c.Await(5*time.Minute, "entries that the standby misses", func() bool {
		master := c.Server(c.Master())
		return master != nil && master.Status().LastIndex > missed
	})
	time.Sleep(3 * time.Second)
	c.StartServer(standby)
	c.Await(time.Minute, "a snapshot at "+standby, func() bool { return seed.Campaign.Sometimes.Count(snapshotInstalled) > installed })

	for range 8 {
		names := Deal(rnd, c.Config.Lock.Servers, 1+rnd.IntN(len(c.Config.Lock.Servers)))
		end := []func(string){c.KillServer, c.PowerOffServer, c.PowerOffServer}[rnd.IntN(3)]
		for _, name := range names {
			end(name)
		}
		for _, name := range names {
			time.Sleep(drawTime(rnd, 4000))
			c.StartServer(name)
		}
		time.Sleep(drawTime(rnd, 6000))
	}
	awaitWork(c, w)
	awaitEqualStates(c)
	c.Disk.Check(t)
}
