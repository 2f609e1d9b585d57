//go:build e2e

package gulmtest

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// TestSimulation_forgetfulDisk: a server loses the newest entries of its log again and again while nodes
// work: the only one, or one of three, while the others were cut off or lose their power, too. No two nodes
// write under incompatible locks, and all nodes get back to work.
func TestSimulation_forgetfulDisk(t *testing.T) {
	campaign := NewCampaign(t)
	for seed := range campaign.Seeds(planned(3)) {
		synctest.Test(t, func(t *testing.T) { forget(t, seed) })
	}
}

func forget(t *testing.T, seed *Seed) {
	rnd := seed.Rand("shape")
	opt := ClusterOptions{Servers: []int{1, 3, 3}[rnd.IntN(3)], Nodes: 2 + rnd.IntN(3)}
	opt.OnStore = func(_ string, stored bool, command state.Command) {
		if open, ok := command.(state.OpenDoubt); ok && stored {
			seed.Campaign.Sometimes.Hit(fmt.Sprintf("doubt opened without %d servers", len(open.Absent)))
		}
	}
	if *simLog {
		opt.Log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	c := NewCluster(t, seed.N, opt)
	defer c.Close()
	w := &Workload{Cluster: c, Seed: seed, Careful: rnd.IntN(2) == 0}
	if rnd.IntN(2) == 0 {
		w.Journals = opt.Nodes
	}
	c.StartAll()
	c.AwaitMaster(time.Minute)

	var copies []*replica.Memory // of the disk of a lone server
	for range 4 {
		awaitWork(c, w)
		names, choices := c.Config.Lock.Servers, rnd.Uint64()
		c.opt.Log.Info("fault", "what", "entries lost", "choices", choices)
		rnd := (&Seed{N: choices}).Rand("loss")
		w.slowMounts.Store(true) // a journal whose mount is lost may not be replayed, see safety.md
		if len(names) == 1 {
			copies = append(copies, c.CopyDisk(names[0]))
			time.Sleep(time.Duration(rnd.IntN(400)) * time.Millisecond)
			c.ForgetSince(names[0], copies[len(copies)-1])
			if w.Journals == 0 { // older copies lack mounts that are in use
				forgetAgain(c, rnd, copies)
			}
		} else {
			forgetOneOfThree(c, rnd)
		}
		w.slowMounts.Store(false)
		w.hit("entries lost")
	}
	awaitWork(c, w)
	for range c.Power.Calls() {
		w.hit("node fenced")
	}
	c.Disk.Check(t)
}

// forgetAgain lets a lone server lose its power again in half of all cases, while nodes attach or soon after.
// It then has the log of any of the copies of its disk.
func forgetAgain(c *Cluster, rnd *rand.Rand, copies []*replica.Memory) {
	for rnd.IntN(2) == 0 {
		time.Sleep(time.Duration(rnd.IntN(1+rnd.IntN(30_000))) * time.Millisecond)
		c.ForgetSince(c.Config.Lock.Servers[0], copies[rnd.IntN(len(copies))])
	}
}

// forgetOneOfThree cuts one server off while the nodes go on, and then the power of another one, which
// forgets what came since, and perhaps of the third.
func forgetOneOfThree(c *Cluster, rnd *rand.Rand) {
	names := slices.Clone(c.Config.Lock.Servers)
	rnd.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	forgetful, apart, third := names[0], names[1], names[2]
	others := append(c.NodeNames(), forgetful, third)
	if rnd.IntN(3) > 0 {
		c.Net.Partition([]string{apart}, others)
	}
	time.Sleep(time.Duration(rnd.IntN(2000)) * time.Millisecond)
	disk := c.CopyDisk(forgetful)
	time.Sleep(time.Duration(rnd.IntN(400)) * time.Millisecond)

	if rnd.IntN(3) > 0 {
		c.PowerOffServer(third)
	}
	c.PowerOffServer(forgetful)
	c.SetDisk(forgetful, disk)
	for _, other := range others {
		c.Net.Heal(apart, other)
	}
	c.StartServer(forgetful)
	time.Sleep(time.Duration(rnd.IntN(20)) * time.Second)
}
