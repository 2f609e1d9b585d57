package gulmtest

import (
	"flag"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
)

var (
	schedules = flag.Int("schedules", proctest.Size(4, 15), "seeded schedules of TestSimulation")
	simLog    = flag.Bool("simlog", false, "show what the simulated servers and nodes log")
)

// enough schedules are sure to meet every kind of event; fewer may miss a rare
// one.
const enough = 150

// planned returns how many schedules a test runs that takes one of so many. With -short, which is for the race
// detector, there is a third of them.
func planned(oneOf int) int {
	if testing.Short() {
		oneOf *= 3
	}
	return (*schedules + oneOf - 1) / oneOf
}

// TestSimulation runs seeded schedules of crashes, pauses, partitions and fence
// faults and demands that no promise is broken.
func TestSimulation(t *testing.T) {
	t.Parallel()
	campaign := NewCampaign(t)
	runs := 0
	for seed := range campaign.Seeds(planned(1)) {
		runs++
		synctest.Test(t, func(t *testing.T) {
			simulate(t, seed, seed.Rand("journals").IntN(2) == 0, seed.Rand("changes").IntN(2) == 0)
		})
	}
	if runs < enough {
		return
	}
	campaign.Sometimes.Require(t, "master killed", "node killed", "quorum lost", "host paused", "fence succeeded", "fencer faulty",
		"node told lost", "node told expired", "locks regained after lost", "server fenced", "converted", "try failed", "request withdrawn",
		"holder stopped in time", "stream forwarded", "member started after a failure", "member left", "resume broken", snapshotInstalled)
	if runs >= 2*enough { // half of them have journals, and half changes
		campaign.Sometimes.Require(t, withJournals...)
		campaign.Sometimes.Require(t, withChanges...)
	}
}

// withJournals are the events that must be met with journals in play.
var withJournals = []string{
	"first mounter replayed all", "spectator mounted", "node unmounted", "node withdrew", "journal replayed by another", "recoverer died",
	"replay failed", "withdrew while another recovers", "unmounted during a replay", "master killed during a replay",
	"server restarted during a replay", "node killed during a replay", "host paused during a replay",
	"servers partitioned during a replay", "node cut off during a replay", "one-way cut during a replay", "fencer faulty during a replay",
}

// TestSimulation_journals is TestSimulation with journals in all schedules.
func TestSimulation_journals(t *testing.T) {
	campaign := NewCampaign(t)
	runs := 0
	for seed := range campaign.Seeds(planned(3)) {
		runs++
		synctest.Test(t, func(t *testing.T) { simulate(t, seed, true, false) })
	}
	if runs >= enough {
		campaign.Sometimes.Require(t, withJournals...)
	}
}

func simulate(t *testing.T, seed *Seed, journals, changes bool) {
	rnd := seed.Rand("shape")
	opt := ClusterOptions{Servers: []int{1, 3, 3, 3, 5}[rnd.IntN(5)], Nodes: 2 + rnd.IntN(3), PowerOn: true}
	opt.FenceServers = rnd.IntN(2) == 0
	if changes {
		opt.Servers, opt.Spares = max(opt.Servers, fewestServers), 2
		opt.Settings = "fence_start_delay = 20" // a machine without its server is waited for so long
	}
	if seed.Rand("snapshots").IntN(2) == 0 {
		opt.Tune = shortLog
	}
	opt.Log = simulationLog(seed)
	c := NewCluster(t, seed.N, opt)
	defer c.Close()
	lies := rnd.IntN(4) == 0
	w := &Workload{Cluster: c, Seed: seed, Careful: lies || rnd.IntN(2) == 0, Ranges: seed.Rand("ranges").IntN(2) == 0}
	if journals {
		w.Journals = []int{opt.Nodes, 2 * opt.Nodes}[rnd.IntN(2)]
	}
	w.Views = !lies && seed.Rand("views").IntN(2) == 0
	if seed.N%2 == 0 {
		w.KernelPace = 300 * time.Millisecond
	}
	c.StartAll()
	c.AwaitMaster(time.Minute)
	for _, name := range c.NodeNames() {
		w.Boot(name)
	}
	x := &Chaos{Cluster: c, Workload: w, Seed: seed, Lies: lies, Reconfigure: changes}
	x.Run(time.Duration(40+rnd.IntN(60)) * time.Second)
	c.Disk.Check(t)
}
