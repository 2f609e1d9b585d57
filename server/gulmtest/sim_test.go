package gulmtest

import (
	"flag"
	"slices"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state"
)

var (
	schedules = flag.Int("schedules", proctest.Size(2, 15), "seeded schedules of each simulation")
	simLog    = flag.Bool("simlog", false, "show what the simulated servers and nodes log")
)

func TestMain(m *testing.M) {
	proctest.TuneForSimulation()
	m.Run()
}

// planned returns how many schedules a test runs that takes one of so many. With -short under the race
// detector, there is a third of them.
func planned(oneOf int) int {
	if testing.Short() && proctest.Race() {
		oneOf *= 3
	}
	return (*schedules + oneOf - 1) / oneOf
}

// awaitWork boots the nodes and servers that are off, until every node has worked and no disk is in doubt.
func awaitWork(c *Cluster, w *Workload) {
	before := map[string]int{}
	for _, name := range c.NodeNames() {
		before[name] = w.Rounds(name)
	}
	c.Await(20*time.Minute, "work on all nodes", func() bool {
		all := true
		for _, name := range c.NodeNames() {
			w.Boot(name) // unless it runs
			all = all && w.Rounds(name) > before[name]+2
		}
		for _, name := range c.Config.Lock.Servers {
			if c.Server(name) == nil {
				c.StartServer(name)
			}
			all = all && !c.Server(name).Status().Doubtful
		}
		return all
	})
}

// awaitEqualStates switches the nodes off, and fails the test unless all servers then reach the same state.
func awaitEqualStates(c *Cluster) {
	for _, name := range c.NodeNames() {
		c.Node(name).die()
		c.Node(name).wait()
	}
	c.Await(5*time.Minute, "equal states", func() bool {
		seen := map[[3]uint64]bool{}
		for _, name := range c.Config.Lock.Servers {
			if c.Server(name) == nil {
				c.StartServer(name)
			}
			c.Server(name).View(func(st *state.State) {
				if err := st.Check(); err != nil {
					c.t.Errorf("server %s: %v", name, err)
				}
				seen[[3]uint64{st.Index(), st.Digest(), st.Locks().Digest()}] = true
			})
		}
		return len(seen) == 1
	})
}

// standbys returns the lock servers that are not the master.
func standbys(c *Cluster) []string {
	master := c.AwaitMaster(time.Minute)
	return slices.DeleteFunc(slices.Clone(c.Config.Lock.Servers), func(name string) bool { return name == master })
}
