//go:build e2e

package client_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

// holding is a node with a lock.
type holding struct {
	t     *testing.T
	space *client.Lockspace
	held  context.Context
}

func bootHolding(t *testing.T, c *gulmtest.Cluster, name string) holding {
	t.Helper()
	h := holding{t: t, space: boot(t, c, name).ls}
	h.held = h.take("held").Context()
	return h
}

func (h holding) take(name string) *client.Lock {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	defer cancel()
	l, err := h.space.Lock(ctx, name, client.PR)
	if err != nil {
		h.t.Fatal(err)
	}
	return l
}

// finish checks that the lock was never in doubt, and that the node can take another one and log out.
func (h holding) finish() {
	h.t.Helper()
	h.take("another")
	if h.held.Err() != nil {
		h.t.Errorf("the work of %s was cancelled: %v", h.space.Node().Name(), context.Cause(h.held))
	}
	ended, cancel := context.WithCancel(h.t.Context())
	cancel()
	if err := h.space.Node().Logout(ended); err != nil {
		h.t.Error(err)
	}
}

// inPhases runs a test at several moments between two heartbeats of n1.
func inPhases(t *testing.T, name string, opt gulmtest.ClusterOptions, test func(*testing.T, *gulmtest.Cluster, holding)) {
	for ms := 1300; ms >= 0; ms -= proctest.Size(1400, 100) {
		t.Run(fmt.Sprintf("%s/%dms", name, ms), func(t *testing.T) {
			inClusterWith(t, opt, func(t *testing.T, c *gulmtest.Cluster) {
				h := bootHolding(t, c, "n1")
				time.Sleep(time.Duration(2800+ms) * time.Millisecond)
				test(t, c, h)
				h.finish()
			})
		})
	}
}

func TestSlowLink_CancelsNothing(t *testing.T) {
	for name, machines := range map[string]func(*gulmtest.Cluster) []string{
		"node":   func(*gulmtest.Cluster) []string { return []string{"n1", "n2"} },
		"master": func(c *gulmtest.Cluster) []string { return []string{c.Master()} },
		"all":    func(*gulmtest.Cluster) []string { return nil },
	} {
		for _, misses := range proctest.Size([]int{2}, []int{2, 8}) {
			inPhases(t, fmt.Sprint(name, misses), gulmtest.ClusterOptions{AllowedMisses: misses}, func(t *testing.T, c *gulmtest.Cluster, _ holding) {
				c.Net.SetRoundTrip(c.Config.Expiry()/6, machines(c)...)
				time.Sleep(2 * c.Config.Expiry())
				bootHolding(t, c, "n2").finish()
			})
		}
	}
}

// The node takes the fast way through a standby, and returns to the master, while its requests go on.
func TestSlowLink_ReplacementLosesNoResult(t *testing.T) {
	inPhases(t, "busy", gulmtest.ClusterOptions{}, func(t *testing.T, c *gulmtest.Cluster, h holding) {
		master := h.space.Node().Master()
		c.Net.SetDelay("n1", c.Master(), 500*time.Millisecond, 0)
		c.Net.SetDelay(c.Master(), "n1", 500*time.Millisecond, 0)
		c.Net.DropConnections("n1", c.Master()+":40040")
		var ways []string
		for range 15 {
			if err := h.take("busy").Unlock(); err != nil {
				t.Fatal(err)
			}
			ways = append(ways, h.space.Node().Master())
			time.Sleep(500 * time.Millisecond)
		}
		if ways[0] == master || !slices.Contains(ways, master) {
			t.Errorf("the stream went to %q, want a standby and then %s", ways, master)
		}
	})
}

func TestSlowLink_FailoverFencesNoNode(t *testing.T) {
	inClusterWith(t, gulmtest.ClusterOptions{}, func(t *testing.T, c *gulmtest.Cluster) {
		h := bootHolding(t, c, "n1")
		c.Net.SetRoundTrip(time.Second, "n1")
		time.Sleep(5 * time.Second)
		c.KillServer(c.Master())
		time.Sleep(2 * c.Config.Expiry())
		h.take("after the failover")
	})
}

func TestNoNewConnections_NodeKeepsWorking(t *testing.T) {
	for name, block := range map[string]func(*gulmtest.Network){
		"dropped": func(n *gulmtest.Network) { n.BlockNewConnections("n1") },
		"refused": func(n *gulmtest.Network) { n.BlockNewConnections("n1", gulmtest.Reset) },
		"MTU":     func(n *gulmtest.Network) { n.DropLargePackets("n1") },
	} {
		inPhases(t, name, gulmtest.ClusterOptions{Servers: 1}, func(_ *testing.T, c *gulmtest.Cluster, _ holding) {
			block(c.Net)
			master := c.Net.Host(c.Master())
			master.Pause()
			time.Sleep(3 * time.Second) // the stream is silent
			master.Resume()
			time.Sleep(c.Config.Expiry())
		})
	}
}

// The standbys answer, but the stream that they are to forward is never attached.
func TestFailedSuccessor_StreamContinues(t *testing.T) {
	inPhases(t, "late", gulmtest.ClusterOptions{}, func(t *testing.T, c *gulmtest.Cluster, h holding) {
		master := c.Master()
		c.Net.BlockNewConnections(master)
		for _, standby := range c.Config.Lock.Servers {
			c.Net.DropConnections(standby, master+":40040")
		}
		c.Net.SetDelay(master, "n1", 1700*time.Millisecond, 0)
		time.AfterFunc(time.Second, func() { c.Net.SetDelay(master, "n1", 0, 0) })
		h.take("granted while the stream is on hold")
		for events := h.space.Node().Events(); len(events) > 0; {
			if e := <-events; e.Kind == client.EventDisconnected {
				t.Errorf("the stream has ended: %v", e.Err)
			}
		}
	})
}

func TestTolerance_IsSurvived(t *testing.T) {
	stall := func(c *gulmtest.Cluster, d time.Duration, hosts ...string) {
		for _, name := range hosts {
			c.Net.Host(name).Pause()
			defer c.Net.Host(name).Resume()
		}
		time.Sleep(d)
	}
	for name, interrupt := range map[string]func(*gulmtest.Cluster, timing.Tolerance){
		"node":            func(c *gulmtest.Cluster, d timing.Tolerance) { stall(c, d.Stall, "n1") },
		"node and master": func(c *gulmtest.Cluster, d timing.Tolerance) { stall(c, d.Stall, "n1", c.Master()) },
		"network": func(c *gulmtest.Cluster, d timing.Tolerance) {
			c.Net.DropConnections("n1", c.Master()+":40040") // as if TCP retransmitted too late
			c.Net.Partition([]string{"n1"}, c.Config.Lock.Servers)
			time.Sleep(d.Outage)
			c.Net.HealAll()
		},
	} {
		for _, misses := range proctest.Size([]int{2}, []int{2, 6, 41}) {
			inPhases(t, fmt.Sprint(name, misses), gulmtest.ClusterOptions{AllowedMisses: misses}, func(_ *testing.T, c *gulmtest.Cluster, _ holding) {
				interrupt(c, timing.ToleranceOf(c.Config.Lock.HeartbeatRate, c.Config.Expiry()))
				time.Sleep(c.Config.Expiry())
			})
		}
	}
	inClusterWith(t, gulmtest.ClusterOptions{}, func(t *testing.T, c *gulmtest.Cluster) {
		h := bootHolding(t, c, "n1")
		time.Sleep(1300 * time.Millisecond)
		stall(c, timing.ToleranceOf(c.Config.Lock.HeartbeatRate, c.Config.Expiry()).Stall+time.Second, "n1")
		if h.held.Err() == nil {
			t.Error("a stall that is a second longer is survived too, so the tolerance is understated")
		}
	})
}

// A successor that is given up may have taken the session already, and the acknowledgements with it.
func TestSlowLink_SuccessorIsAwaitedWhileTheStreamWorks(t *testing.T) {
	inClusterWith(t, gulmtest.ClusterOptions{}, func(t *testing.T, c *gulmtest.Cluster) {
		h, master := bootHolding(t, c, "n1"), c.Master()
		standbys := slices.DeleteFunc(slices.Clone(c.Config.Servers()), func(s ccs.Server) bool { return s.Name == master })
		slow, fast := standbys[0], standbys[1]
		time.Sleep(3 * time.Second)
		c.Net.BlockPort("n1", master+":40040")
		c.Net.Partition([]string{"n1"}, []string{fast.Name})
		c.Net.SetDelay(master, "n1", 1800*time.Millisecond, 0)
		// One standby has answered the search by then, and is about to get the attach.
		time.AfterFunc(800*time.Millisecond, func() { c.Net.SetDelay("n1", slow.Name, 1800*time.Millisecond, 0) })
		time.AfterFunc(1800*time.Millisecond, func() { c.Net.Heal("n1", fast.Name) })
		h.take("late")
		if got := h.space.Node().Master(); got != slow.CoreAddr {
			t.Errorf("the stream leads to %s, want the first successor, %s", got, slow.CoreAddr)
		}
		c.Net.SetDelay("n1", slow.Name, 0, 0)
		h.finish()
	})
}
