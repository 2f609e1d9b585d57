//go:build e2e

package replica

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// TestNewcomer_IsNoLoneVoterOfThePast: the new disk of the server that has once been the only one gets the log from its
// beginning, and so the list of that time. It must not take that for the present one when the leader is lost.
func TestNewcomer_IsNoLoneVoterOfThePast(t *testing.T) {
	for _, fault := range []string{"none", "kill", "power"} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var batches atomic.Int32 // that lk1 may still get, if it is cut off
				var isCutOff atomic.Bool
				c := newCluster(t, 1, func(cfg *Config) {
					cfg.hooks.send = func(to string, rpc any) error {
						args, _ := rpc.(*raft.AppendEntriesRequest)
						isFirst := args != nil && args.PrevLogEntry == 0 && len(args.Entries) > 0
						if to == "lk1" && isCutOff.Load() && batches.Load() == 0 {
							return errors.New("cut off")
						}
						if to == "lk1" && isCutOff.Load() && isFirst {
							batches.Add(-1)
						}
						return nil
					}
				})
				defer c.close()
				var want []string
				for i := range 1200 {
					want = append(want, fmt.Sprint(i))
					c.propose(c.leader(), want[i])
				}
				c.establish()
				c.configure(peersAt("lk1", "lk2", "lk3")...)
				c.join("lk2")
				c.join("lk3")

				c.wipe("lk1")
				leader := c.leader()
				c.start("lk1")
				disk, err := leader.r.ShowDisk("lk1")
				must(t, err)
				must(t, leader.r.Remove(t.Context(), "lk1"))
				c.admit("lk1", disk.Generation)
				batches.Store(1)
				isCutOff.Store(true)
				must(t, leader.r.Feed(t.Context(), "lk1"))
				for c.members["lk1"].r.raft.LastIndex() == 0 {
					time.Sleep(time.Millisecond)
				}
				switch fault {
				case "kill":
					c.kill("lk1")
					c.start("lk1")
				case "power":
					c.powerCut("lk1", 0)
					c.start("lk1")
				}
				for range 200 {
					if time.Sleep(100 * time.Millisecond); c.members["lk1"].r.Status().Leading {
						t.Fatalf("lk1 leads with %d entries", c.members["lk1"].r.raft.LastIndex())
					}
				}
				if name := c.members["lk1"].r.Status().Leader; name != "" {
					t.Errorf("lk1 still follows %s", name)
				}

				isCutOff.Store(false)
				must(t, c.leader().r.Add(t.Context(), "lk1"))
				c.agree(want)
			})
		})
	}
}

// TestNewcomer_ElectsNoServerWithAnOldList: lk3 was away while the cluster grew to five and lk2 got a new disk. The old disk would have
// refused it.
func TestNewcomer_ElectsNoServerWithAnOldList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isApart atomic.Bool
		c := newCluster(t, 3, func(cfg *Config) {
			isOld := func(name string) bool { return name == "lk2" || name == "lk3" }
			from := cfg.Server
			cfg.hooks.send = func(to string, _ any) error {
				if isApart.Load() && isOld(from) != isOld(to) {
					return errors.New("apart")
				}
				return nil
			}
		})
		defer c.close()
		c.propose(c.leader(), "a")
		c.establish()
		c.stop("lk3")
		c.configure(peersAt("lk1", "lk2", "lk3", "lk4", "lk5")...)
		c.join("lk4")
		c.join("lk5")

		c.wipe("lk2")
		leader := c.leader()
		c.start("lk2")
		disk, err := leader.r.ShowDisk("lk2")
		must(t, err)
		must(t, leader.r.Remove(t.Context(), "lk2"))
		c.admit("lk2", disk.Generation)
		isApart.Store(true)
		must(t, leader.r.Feed(t.Context(), "lk2"))
		c.start("lk3")
		for range 200 {
			if time.Sleep(100 * time.Millisecond); c.members["lk3"].r.Status().Leading {
				t.Fatal("lk3 leads beside", leader.name)
			}
		}

		isApart.Store(false)
		must(t, c.leader().r.Add(t.Context(), "lk2"))
		c.propose(c.leader(), "b")
		c.agree([]string{"a", "b"})
	})
}
