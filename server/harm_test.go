//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// refuseNew blocks new connections to the client port of a server, and leaves established ones.
func (w *world) refuseNew(server string) {
	for _, host := range append(w.others(server), w.NodeNames()...) {
		w.Net.BlockPort(host, server+clientPort)
	}
}

func TestHandover_NotWhileAllNodesAreHeard(t *testing.T) {
	for name, fault := range map[string]func(w *world, master string){
		"firewall":           (*world).refuseNew,
		"MTU black hole":     func(w *world, m string) { w.Net.DropLargePackets(m) },
		"no new connections": func(w *world, m string) { w.Net.BlockNewConnections(m, gulmtest.Reset) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				n1, master := w.lockHolder("n1"), w.Master()
				if n := w.electionsDuring(func() { fault(w, master); time.Sleep(6 * expiry) }); n != 0 {
					t.Errorf("%d elections", n)
				}
				n1.checkServed()
				w.Net.RepairUplinks() // for the operator's connection
				if named := w.deafServers(); slices.Index(named, master) != 0 {
					t.Errorf("the status names %q, want %s first", named, master)
				}
				w.checkNoneExpired()
			})
		})
	}
}

// A node that cannot log in is worth a handover, unless a standby forwards it, but not the loss of the master's own node.
func TestHandover_ForANodeThatIsLockedOut(t *testing.T) {
	for name, c := range map[string]struct {
		forwards, strands bool
		elections         uint64
	}{
		"a standby forwards":      {forwards: true, strands: true},
		"no standby forwards":     {elections: 1},
		"its own node is at risk": {strands: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Daemons: []string{"lk1", "lk2", "lk3"}}, func(t *testing.T, w *world) {
				n1, master := w.lockHolder("n1"), w.Master()
				w.refuseNew(master)
				for _, s := range w.others(master) {
					if c.strands {
						w.Net.BlockPort(master, s+clientPort)
					}
					if !c.forwards {
						w.Net.DropConnections(s, master+clientPort)
					}
				}
				elections := w.electionsDuring(func() {
					w.Node("n2").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
						_, _ = boot.Dial(ctx)
						<-ctx.Done()
					})
					time.Sleep(3 * expiry)
				})
				if in := w.member("n2").State == member.LoggedIn; elections != c.elections || in != (c.forwards || !c.strands) {
					t.Errorf("%d elections; n2 is logged in: %v", elections, in)
				}
				if n := w.electionsDuring(func() { time.Sleep(6 * expiry) }); n != 0 {
					t.Errorf("%d later elections", n)
				}
				n1.checkServed()
			})
		})
	}
}

func TestHandover_ToTheServerThatCanFence(t *testing.T) {
	for _, servers := range []int{3, 5} {
		bubble(t, gulmtest.ClusterOptions{Servers: servers}, func(t *testing.T, w *world) {
			_, n2 := w.lockHolder("n1"), w.lockHolder("n2")
			able := w.others(w.Master())[servers-2]
			for _, s := range w.others(able) {
				w.SetFenceRoute(s, false)
			}
			waiting := n2.enqueue("n1", client.EX)
			if n := w.electionsDuring(func() { w.Node("n1").Kill(); waiting.granted(5 * expiry) }); n != 1 || w.Master() != able {
				t.Errorf("%d elections, won by %s; only %s reaches the device", n, w.Master(), able)
			}
			n2.checkServed()
		})
	}
}

// The fence fails everywhere at first. Then it becomes possible, but only on a server that is not the master.
func TestHandover_EndsIfNoServerCanFence(t *testing.T) {
	for reachable, want := range map[bool]uint64{false: 0, true: 2} {
		t.Run(fmt.Sprintf("device answers: %v", reachable), func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				_, n2 := w.lockHolder("n1"), w.lockHolder("n2")
				w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
				for _, s := range w.servers() {
					w.SetFenceRoute(s, reachable)
				}
				waiting := n2.enqueue("n1", client.EX)
				if n := w.electionsDuring(func() { w.Node("n1").Kill(); time.Sleep(shorter(15 * time.Minute)) }); n != want {
					t.Errorf("%d elections, want %d", n, want)
				}
				if waiting.answered() {
					t.Fatal("the wait has ended without a fence")
				}

				w.SetFenceRoute(w.Master(), false)
				w.SetFenceRoute(w.others(w.Master())[1], true)
				w.Power.Set("n1", fencetest.Behaviour{})
				waiting.granted(3 * time.Minute)
				n2.checkServed()
			})
		})
	}
}

// Each election restarts the expiry timers, so disks that stall in turn must not keep a dead node from its fence.
func TestHandover_StallsAreBounded(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, _ := w.lockHolder("n1"), w.lockHolder("n2")
		w.Node("n2").Kill()
		for i := range 15 {
			master := w.AwaitMaster(expiry)
			w.SetSyncTime(master, time.Second)
			n1.take(fmt.Sprint(i), client.EX)
			w.SetSyncTime(master, 0)
			time.Sleep(expiry * 2 / 3)
		}
		if state := w.member("n2").State; state != member.Fenced {
			t.Errorf("the dead node is %v", state)
		}

		// That bound does not keep a master that would get its nodes fenced.
		w.deafen(w.Master(), clientPort)
		time.Sleep(2 * expiry)
		n1.checkServed()
	})
}

func TestHandover_NotForOneFailureOfADeviceThatAnswers(t *testing.T) {
	for failures, want := range map[int]uint64{1: 0, 2: 1} {
		bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			w.lockHolder("n1")
			w.Power.Set("n1", fencetest.Behaviour{Fail: failures})
			if n := w.electionsDuring(func() { w.Node("n1").Kill(); w.awaitState("n1", member.Fenced, 4*expiry) }); n != want {
				t.Errorf("%d elections after %d failures, want %d", n, failures, want)
			}
		})
	}
}

func TestHandover_TakesBoundedTurnsWithAnUntestedDevice(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.lockHolder("n1")
		w.Power.Set("n1", fencetest.Behaviour{Fail: -1, Power: fence.PowerUntested})
		w.Node("n1").Kill()
		for _, phase := range []struct {
			lasts     time.Duration
			elections uint64
		}{{2 * time.Minute, 2}, {3 * time.Minute, 1}, {25 * time.Minute, 6}, {10 * time.Minute, 0}}[:proctest.Size(2, 4)] {
			if n := w.electionsDuring(func() { time.Sleep(phase.lasts) }); n != phase.elections {
				t.Fatalf("%d elections in the phase of %v, want %d", n, phase.lasts, phase.elections)
			}
		}
	})
}
