//go:build e2e

package gulmtest

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
)

// These tests set up what faults at random times rarely meet.

// atWork runs f on a cluster whose nodes work carefully. Afterwards all of them must work again, and the disk must have seen no violation.
func atWork(t *testing.T, seed *Seed, opt ClusterOptions, w *Workload, f func(*Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		w.Seed, w.Careful = &Seed{N: seed.N, Campaign: &Campaign{}}, true
		opt.Log = simulationLog(w.Seed)
		w.Cluster = NewCluster(t, seed.N, opt)
		c := w.Cluster
		defer c.Close()
		c.StartAll()
		awaitWork(c, w)
		f(c)
		c.Net.HealAll()
		awaitWork(c, w)
		c.Await(10*time.Minute, "the replay of all journals", func() bool { return c.Disk.Unreplayed() == "" })
		awaitEqualStates(c)
		c.Disk.Check(t)
	})
}

// meet waits until each event has occurred.
func (w *Workload) meet(events ...string) {
	for _, event := range events {
		w.Cluster.Await(5*time.Minute, event, func() bool { return w.Seed.Campaign.Sometimes.Count(event) > 0 })
	}
}

// awaitNow is Cluster.Await for a condition that must still hold at the return.
func awaitNow(c *Cluster, what string, ok func() bool) {
	c.Await(10*time.Minute, what, func() bool {
		synctest.Wait()
		return ok()
	})
}

// writer returns a node with a worker between two looks at its lock, or "".
func (d *Disk) writer() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, b := range d.blocks {
		for _, h := range b.holds {
			if strings.HasPrefix(name, "r") && h.mode.Writes() && !h.dead {
				return h.Node
			}
		}
	}
	return ""
}

// The holder continues between its expiry and its fence, which is slow and fails once.
func TestSimulation_holderIsPausedUntilItIsExpired(t *testing.T) {
	for seed := range Seeds(t, planned(15)) {
		w := &Workload{Workers: 1, Resources: 1, Views: true}
		atWork(t, seed, ClusterOptions{}, w, func(c *Cluster) {
			w.meet("member started", "converted", "try failed", "request withdrawn", "member left")
			name := ""
			w.membersStay.Store(true) // only a member learns of a failure, and only of that of a member
			awaitNow(c, "a writer, and all nodes in a view", func() bool { name = c.Disk.writer(); return name != "" && c.Disk.members() == 3 })
			c.Power.Set(name, fencetest.Behaviour{Delay: 2 * time.Second, Fail: 1})
			c.Net.Host(name).Pause()
			c.Await(time.Minute, "the first attempt to fence", func() bool { return len(c.Power.Calls()) > 0 })
			c.Net.Host(name).Resume()
			w.meet("holder stopped in time", "node told expired", "member started after a failure")
			c.Await(time.Minute, "the fence", func() bool {
				return slices.ContainsFunc(c.Power.Calls(), func(call fencetest.Call) bool { return call.Cut })
			})
		})
	}
}

func TestSimulation_locksAreRegainedAfterAnOutage(t *testing.T) {
	w := &Workload{Workers: 1, Resources: 1}
	atWork(t, &Seed{N: 1}, ClusterOptions{}, w, func(c *Cluster) {
		for _, name := range c.Config.Lock.Servers {
			c.KillServer(name)
		}
		w.meet("node told lost")
		c.StartAll()
		w.meet("locks regained after lost")
	})
}

// TestSimulation_nextLevel replaces the programs of lock servers by older and newer ones. No server meets a command or a snapshot that
// its program does not know: it would stop. With the build tag nextlevel there are such commands.
func TestSimulation_nextLevel(t *testing.T) {
	const newer = max(codec.Newest, codec.Oldest+1)
	for seed := range Seeds(t, planned(3)) {
		w, rnd := &Workload{}, seed.Rand("programs")
		atWork(t, seed, ClusterOptions{Nodes: 2, Level: codec.Oldest, Tune: shortLog, FenceServers: rnd.IntN(2) == 0}, w, func(c *Cluster) {
			for _, name := range Deal(rnd, c.Config.Lock.Servers, 9) {
				c.KillServer(name)
				if rnd.IntN(3) == 0 {
					c.Node("n1").Kill()
				}
				time.Sleep(drawTime(rnd, 8000))
				c.InstallLevel(name, []uint32{codec.Oldest, newer, newer}[rnd.IntN(3)])
				awaitWork(c, w)
				c.Server(name).View(func(s *state.State) {
					if s.Level() > codec.Oldest {
						t.Errorf("%s has level %d", name, s.Level())
					}
				})
			}
		})
	}
}

// members returns how many nodes go on in a view.
func (d *Disk) members() (count int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, b := range d.blocks {
		if strings.HasPrefix(name, "view ") {
			count += len(b.holds)
		}
	}
	return count
}

// recoverer returns a node that replays a journal, or "".
func (d *Disk) recoverer() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, j := range d.journals {
		if j.replays && !d.isDead(j.replayer) {
			return j.replayer.Node
		}
	}
	return ""
}

// leave ends the mount of a node, and reports whether that was ready for it.
func (w *Workload) leave(name string, withdraw bool) bool {
	select {
	case w.leaveOrders(name) <- withdraw:
		return true
	default:
		return false
	}
}

// leaveAny is leave for a node that is neither steady nor the recoverer.
func (w *Workload) leaveAny(withdraw bool) bool {
	c := w.Cluster
	return slices.ContainsFunc(c.NodeNames()[1:], func(name string) bool { return name != c.Disk.recoverer() && w.leave(name, withdraw) })
}

// replayFaults happen while a journal is being replayed by a node.
var replayFaults = map[string]func(w *Workload, recoverer string){
	"unmount": func(w *Workload, _ string) {
		awaitNow(w.Cluster, "an unmount", func() bool { return w.leaveAny(false) })
		w.meet("unmounted during a replay")
	},
	"withdrawal": func(w *Workload, _ string) {
		awaitNow(w.Cluster, "a withdrawal", func() bool { return w.leaveAny(true) })
		w.meet("withdrew while another recovers")
	},
	"death of the recoverer": func(w *Workload, recoverer string) {
		if w.Cluster.Node(recoverer).Kill(); w.Cluster.Disk.RecoverersDied() == 0 {
			w.Cluster.t.Errorf("%s has died without a replay", recoverer)
		}
	},
	"death of another node": func(w *Workload, recoverer string) {
		w.Cluster.Node(slices.DeleteFunc(w.Cluster.NodeNames(), func(name string) bool { return name == recoverer })[1]).Kill()
	},
	"failover": func(w *Workload, _ string) { w.Cluster.KillServer(w.Cluster.Master()) },
	"master cut off": func(w *Workload, _ string) {
		w.Cluster.Net.Partition([]string{w.Cluster.Master()}, standbys(w.Cluster))
	},
	"recoverer paused": func(w *Workload, recoverer string) {
		host := w.Cluster.Net.Host(recoverer)
		host.Pause()
		time.Sleep(5 * time.Second)
		host.Resume()
	},
	"recoverer hears nothing": func(w *Workload, recoverer string) {
		for _, name := range w.Cluster.Config.Lock.Servers {
			w.Cluster.Net.CutOneWay(name, recoverer)
		}
	},
	"recoverer cut off, and its fence fails twice": func(w *Workload, recoverer string) {
		w.Cluster.Power.Set(recoverer, fencetest.Behaviour{Fail: 2})
		w.Cluster.Net.Partition([]string{recoverer}, w.Cluster.Config.Lock.Servers)
	},
}

// TestSimulation_journals interrupts replays in each way.
func TestSimulation_journals(t *testing.T) {
	for what, fault := range replayFaults {
		t.Run(what, func(t *testing.T) {
			for seed := range Seeds(t, planned(15)) {
				w := &Workload{Workers: 1, Resources: 2, Rest: time.Second, Journals: 8}
				atWork(t, seed, ClusterOptions{Nodes: 4}, w, func(c *Cluster) {
					w.slowReplays.Store(true)
					awaitNow(c, "a replay", func() bool {
						if c.Disk.Replaying() {
							return true
						}
						w.leaveAny(true)
						return false
					})
					fault(w, c.Disk.recoverer())
					time.Sleep(10 * time.Second)
					w.slowReplays.Store(false)
				})
			}
		})
	}
}

// TestSimulation_journalsAfterFailedReplays ends mounts until a replay has failed and a node is a spectator.
func TestSimulation_journalsAfterFailedReplays(t *testing.T) {
	for seed := range Seeds(t, planned(5)) {
		w := &Workload{Workers: 1, Resources: 2, Rest: time.Second, Journals: 8}
		atWork(t, seed, ClusterOptions{Nodes: 4}, w, func(c *Cluster) {
			count := w.Seed.Campaign.Sometimes.Count
			awaitNow(c, "failed replays and a spectator", func() bool {
				switch c.Disk.recoverer() {
				case "":
					w.leaveAny(true)
				case "n1": // the steady node never fails, so it gives its replays away
					w.leave("n1", false)
				}
				return count("replay failed") > 2 && count("spectator mounted") > 0 && count("journal replayed by another") > 0
			})
		})
	}
}
