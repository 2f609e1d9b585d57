//go:build e2e

package noded

import (
	"os"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

func withWatchdogs(t *testing.T, opt gulmtest.ClusterOptions, test func(*guard)) {
	t.Helper()
	opt.Servers = max(opt.Servers, 1)
	for seed := range gulmtest.Seeds(t, 1) {
		guarded(t, nil, seed, "", opt, test)
	}
}

// stopServer keeps the only lock server away for a minute, and calls during after 10 s.
func (g *guard) stopServer(during func()) {
	g.cluster.KillServer("lk1")
	back := time.Now().Add(time.Minute)
	if during != nil {
		time.Sleep(10 * time.Second)
		during()
	}
	time.Sleep(time.Until(back))
	g.cluster.StartServer("lk1")
	time.Sleep(10 * time.Second)
}

func (g *guard) cutOff(name string) {
	g.cluster.Net.Partition([]string{name}, g.cluster.Config.Lock.Servers)
}

func (g *guard) wantReset(name string, want bool) {
	g.t.Helper()
	if reset := g.machine(name).ctx.Err() != nil; reset != want {
		g.t.Fatalf("%s was reset: %v, want %v", name, reset, want)
	}
}

// restart replaces the node daemon of n1 by one with other settings.
func (g *guard) restart(change func(*Settings)) {
	g.mu.Lock()
	g.change = change
	g.mu.Unlock()
	g.machine("n1").killDaemon()
	time.Sleep(3 * time.Second)
}

// known returns what the master knows of n1.
func (g *guard) known() (n servertest.MemberNode, watchdog servertest.MemberGuard) {
	g.cluster.Server(g.cluster.AwaitMaster(time.Minute)).View(func(s *servertest.State) {
		n, _ = s.Members().Node("n1")
		watchdog = s.Members().Guard(servertest.MemberNodeID{Node: n.Name, Incarnation: n.Incarnation})
	})
	return n, watchdog
}

// wantAlarm checks that the status has one alarm about a watchdog with this text, or none for "".
func (g *guard) wantAlarm(text string) {
	g.t.Helper()
	reply, err := g.cluster.Status(g.cluster.AwaitMaster(time.Minute))
	if err != nil {
		g.t.Fatal(err)
	}
	var alarms []string
	for _, w := range reply.GetWaits() {
		if w.GetKind() == string(diagnosis.KindNodeWatchdog) {
			alarms = append(alarms, w.GetText())
		}
	}
	if text == "" && len(alarms) > 0 || text != "" && (len(alarms) != 1 || !strings.Contains(alarms[0], text)) {
		g.t.Errorf("alarms %q, want %q", alarms, text)
	}
}

// wantRefusal checks that the servers have tried to fence, and have not relied on a watchdog.
func (g *guard) wantRefusal() {
	g.t.Helper()
	if proofs, refusals := g.fences(); proofs > 0 || refusals == 0 {
		g.t.Errorf("%d fences by watchdog, %d refused", proofs, refusals)
	}
}

// loner logs a process of n1 in without the node daemon, and takes the lock "backup".
func (g *guard) loner() *client.Node {
	g.t.Helper()
	n, err := g.machine("n1").boot.Dial(g.t.Context())
	if err != nil {
		g.t.Fatal(err)
	}
	space, err := n.Join(g.t.Context(), "jobs", client.JoinOptions{})
	if err == nil {
		_, err = space.Lock(g.t.Context(), "backup", client.EX)
	}
	if err != nil {
		g.t.Fatal(err)
	}
	g.write(g.machine("n1"), 1)
	return n
}

func TestWatchdog_OutageResetsOnlyHolders(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		defer g.hold(client.ReleaseLocks).exit()
		if !g.isGranted("other", time.Minute) {
			g.t.Fatal("a free lock is not granted")
		}
		time.Sleep(100 * time.Millisecond)
		err := g.cluster.ShutdownServer(g.t.Context(), "lk1", false)
		if err == nil || !strings.Contains(err.Error(), "RESET these machines: n1 after at most 25s unless it is idle, n2 after") {
			g.t.Errorf("shutdown: %v", err)
		}
		g.stopServer(g.machine("n2").killDaemon)
		g.wantReset("n1", true)
		g.wantReset("n2", false)
		if !g.isGranted("backup", 2*time.Minute) {
			g.t.Error("the lock of the reset machine does not move")
		}
		g.wantAlarm("")
	})
}

func TestWatchdog_IdleIsResetWithoutTheSetting(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.restart(func(s *Settings) { s.WatchdogFeedIdle = false })
		if _, w := g.known(); w.FeedsIdle || w.Timeout != 20_000 {
			g.t.Errorf("the servers know %+v", w)
		}
		g.stopServer(nil)
		g.wantReset("n1", true)
	})
}

// TestWatchdog_CutOffHoldsLoginsBack: also while the daemon has not noticed the cut, and when the servers have ended its session.
func TestWatchdog_CutOffHoldsLoginsBack(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.cutOff("n1")
		if j := g.lock("n1", "backup", client.ReleaseLocks, time.Minute); j != nil {
			g.t.Fatal("a node that is cut off has got a lock")
		}
		g.cluster.Net.HealAll()
		time.Sleep(30 * time.Second)
		g.wantReset("n1", false)

		defer g.hold(client.ReleaseLocks).exit()
		g.write(g.machine("n1"), 1)
		g.cutOff("n1")
		if !g.isGranted("backup", 2*time.Minute) {
			g.t.Error("the lock does not move")
		}
		g.wantReset("n1", true)
	})
}

// TestWatchdog_OrphansAreHeld: locks that a program has left count until the next one has released them, also for the next daemon.
func TestWatchdog_OrphansAreHeld(t *testing.T) {
	for _, released := range []bool{false, true} {
		withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
			g.hold(client.KeepLocks).exit()
			time.Sleep(time.Second)
			g.restart(nil)
			if released {
				j := g.hold(client.KeepLocks)
				if err := j.node.Logout(g.t.Context()); err != nil {
					g.t.Fatal(err)
				}
				j.exit()
			}
			g.stopServer(nil)
			g.wantReset("n1", !released)
		})
	}
}

func TestWatchdog_IdleFenceIsNoPowerLoss(t *testing.T) {
	for _, feedsIdle := range []bool{true, false} {
		withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
			g.restart(func(s *Settings) { s.WatchdogFeedIdle = feedsIdle })
			if err := g.cluster.ForceExpire("n1"); err != nil {
				g.t.Fatal(err)
			}
			time.Sleep(time.Minute)
			g.wantReset("n1", !feedsIdle)
			n, _ := g.known()
			if n.Fence.State != servertest.MemberFenceSucceeded || n.Fence.Power == feedsIdle || feedsIdle && n.State != servertest.MemberLoggedIn {
				g.t.Errorf("n1 is %v after the fence %+v", n.State, n.Fence)
			}
		})
	}
}

func TestWatchdog_IdleProvesNothingForALoner(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.loner()
		g.wantAlarm("logged in without the node daemon")
		g.cutOff("n1")
		if g.isGranted("backup", time.Minute) {
			g.t.Error("the lock has moved")
		}
		g.wantRefusal()
	})
}

// TestWatchdog_IdleProvesNothingAfterLogLoss: the login of a process that the daemon does not see is lost. If the only server
// is an old copy of itself, the servers learn that from the process alone.
func TestWatchdog_IdleProvesNothingAfterLogLoss(t *testing.T) {
	for _, servers := range []int{1, 3} {
		withWatchdogs(t, gulmtest.ClusterOptions{Servers: servers}, func(g *guard) {
			g.cluster.LoseEntries(func() { g.loner() })
			if g.isGranted("backup", 2*time.Minute) {
				g.t.Error("the lock has moved")
			}
			g.wantRefusal()
		})
	}
}

// TestWatchdog_NoDeviceWithdrawsThePromise: the process before had a watchdog, which the test disarms.
func TestWatchdog_NoDeviceWithdrawsThePromise(t *testing.T) {
	for _, c := range []struct{ path, alarm string }{{os.DevNull, "not a usable watchdog"}, {"", ""}} {
		withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
			defer g.hold(client.ReleaseLocks).exit()
			g.write(g.machine("n1"), 1)
			g.restart(func(s *Settings) { s.Watchdog = c.path })
			dog := g.machine("n1").dog
			dog.mu.Lock()
			dog.fedAt = time.Time{}
			dog.mu.Unlock()
			time.Sleep(3 * time.Second)
			g.wantAlarm(c.alarm)
			g.cutOff("n1")
			if g.isGranted("backup", time.Minute) {
				g.t.Errorf("%+v: the lock has moved", c)
			}
			g.wantRefusal()
		})
	}
}

func TestWatchdog_ArmedAgainAfterAWithdrawal(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.restart(func(s *Settings) { s.Watchdog = os.DevNull })
		g.restart(nil)
		time.Sleep(3 * time.Second)
		g.wantAlarm("")
		if _, w := g.known(); w.Timeout == 0 {
			g.t.Errorf("the servers know %+v", w)
		}
	})
}

func TestSimulation_findsAFedHolder(t *testing.T) {
	for seed := range gulmtest.Seeds(t, 1) {
		found := &gulmtest.Recorder{TB: t}
		guarded(t, found, seed, alwaysIdle, gulmtest.ClusterOptions{Servers: 1}, func(g *guard) {
			defer g.hold(client.ReleaseLocks).exit()
			g.write(g.machine("n1"), 1)
			g.cutOff("n1")
			time.Sleep(time.Minute)
		})
		if len(found.Errors) == 0 {
			t.Error("not found")
		}
	}
}

func TestWatchdog_CutOffResetsOnlyTheMachineWithAnOrphan(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.hold(client.KeepLocks).exit()
		g.write(g.machine("n1"), 1)
		g.cutOff("n1")
		g.cutOff("n2")
		time.Sleep(45 * time.Second)
		g.cluster.Net.HealAll()
		time.Sleep(30 * time.Second) // n2 logs in again
		g.wantFence()
		g.wantReset("n2", false)
	})
}
