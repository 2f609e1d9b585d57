//go:build e2e

package gulmtest

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica"
)

// TestSimulation_elections kills masters and breaks connections between servers that go on, while nodes work. A
// killed master is replaced before a timer expires, and no other one is.
func TestSimulation_elections(t *testing.T) {
	campaign := NewCampaign(t)
	for seed := range campaign.Seeds(planned(2)) {
		synctest.Test(t, func(t *testing.T) { simulateElections(t, seed, false) })
	}
}

// TestSimulation_findsElections: a server that stands for election because a connection has ended, and does not
// try to connect again, is found.
func TestSimulation_findsElections(t *testing.T) {
	for seed := range Seeds(t, proctest.Size(1, 3)) {
		found := &Recorder{TB: t}
		synctest.Test(t, func(*testing.T) { simulateElections(found, seed, true) })
		if !found.Failed() {
			t.Error("not found")
		}
	}
}

func simulateElections(t testing.TB, seed *Seed, omitRedial bool) {
	rnd := seed.Rand("elections")
	c := NewCluster(t, seed.N, ClusterOptions{Servers: []int{3, 3, 4, 5}[rnd.IntN(4)], Log: simulationLog(seed)})
	defer c.Close()
	if omitRedial {
		for _, name := range c.serverNames() {
			c.ChangeDisk(name, (*replica.Memory).OmitRedial)
		}
	}
	w := &Workload{Cluster: c, Seed: seed}
	c.StartAll()
	master := c.AwaitMaster(time.Minute)
	for _, name := range c.NodeNames() {
		w.Boot(name)
	}

	kinds := []string{"master killed", "connections broken", "connections broken"}
	for _, what := range Deal(rnd, kinds, 3*len(kinds)) {
		pause := 3*time.Second + drawTime(rnd, 5000)
		c.opt.Log.Info("fault", "what", what, "pause", pause)
		time.Sleep(pause)
		term := c.Server(master).Status().Term
		if what == kinds[0] {
			c.KillServer(master)
			killed := time.Now()
			next := c.AwaitMaster(time.Minute)
			if took := time.Since(killed); took > 200*time.Millisecond {
				t.Errorf("master %s killed, %s serves after %v", master, next, took)
			}
			time.Sleep(time.Second)
			c.StartServer(master)
			master = next
			continue
		}

		for _, name := range c.serverNames() {
			c.Net.Break(master, name)
		}
		time.Sleep(2 * time.Second)
		if s := c.Server(master).Status(); !c.Server(master).Serving() || s.Term != term {
			t.Errorf("master %s was replaced in term %d, since connections to it had ended", master, s.Term)
			return
		}
	}
	c.Disk.Check(t)
}
