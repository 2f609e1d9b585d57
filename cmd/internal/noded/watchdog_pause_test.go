//go:build e2e

package noded

import (
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
)

// pastReset is longer than a node takes to lose its locks and to be reset.
const pastReset = 30 * time.Second

// withHolder runs a test in which n1 writes under the lock "backup", and n2 holds nothing. No watchdog is fed while idle.
func withHolder(t *testing.T, opt gulmtest.ClusterOptions, test func(*guard)) {
	t.Helper()
	withWatchdogs(t, opt, func(g *guard) {
		g.restart(func(s *Settings) { s.WatchdogFeedIdle = false })
		g.machine("n2").killDaemon()
		time.Sleep(3 * time.Second)
		defer g.hold(client.ReleaseLocks).exit()
		g.write(g.machine("n1"), 1)
		test(g)
	})
}

// operate makes an operator's call, and gives the nodes a moment to follow it.
func (g *guard) operate(call func() error) {
	g.t.Helper()
	if err := call(); err != nil {
		g.t.Fatal(err)
	}
	time.Sleep(500 * time.Millisecond)
}

// wantWaits checks which nodes the status names in waits of a kind.
func (g *guard) wantWaits(kind diagnosis.Kind, want string) {
	g.t.Helper()
	reply, err := g.cluster.Status(g.cluster.AwaitMaster(time.Minute))
	var nodes []string
	for _, w := range reply.GetWaits() {
		if w.GetKind() == string(kind) {
			nodes = append(nodes, w.GetNode())
		}
	}
	if got := strings.Join(nodes, " "); got != want || err != nil {
		g.t.Errorf("%s names %q, want %q: %v", kind, got, want, err)
	}
}

// wantFence checks that the watchdog of n1, which is cut off, resets it and counts as proof.
func (g *guard) wantFence() {
	g.t.Helper()
	if !g.isGranted("backup", 2*time.Minute) {
		g.t.Error("the lock does not move")
	}
	g.wantReset("n1", true)
}

// wantNoFence checks that n1 runs on and keeps its lock, although it is expired.
func (g *guard) wantNoFence() {
	g.t.Helper()
	if g.isGranted("backup", 90*time.Second) {
		g.t.Error("the lock has moved")
	}
	g.wantRefusal()
	g.wantReset("n1", false)
}

func TestPause_OutageResetsNoMachine(t *testing.T) {
	for name, during := range map[string]func(*guard){
		"nothing else":  func(*guard) {},
		"daemon killed": func(g *guard) { g.machine("n1").killDaemon() },
		"new master":    func(g *guard) { g.cluster.KillServer("lk1"); g.cluster.StartServer("lk1") },
	} {
		t.Run(name, func(t *testing.T) {
			withHolder(t, gulmtest.ClusterOptions{}, func(g *guard) {
				g.operate(g.cluster.PauseFencing)
				g.cutOff("n1")
				g.cutOff("n2") // the servers end its session
				during(g)
				time.Sleep(pastReset)
				g.operate(g.cluster.ResumeFencing) // before the nodes have reconnected
				g.cluster.Net.HealAll()
				time.Sleep(pastReset)
				g.wantReset("n1", false)
				g.wantReset("n2", false)

				g.cutOff("n1")
				g.machine("n1").killDaemon() // its successor must not find the withdrawal
				g.wantFence()
			})
		})
	}
}

func TestPause_LoginDuringThePauseWithdraws(t *testing.T) {
	withHolder(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.operate(g.cluster.PauseFencing)
		g.machine("n2").boot.Node().Kill()
		time.Sleep(10 * time.Second)
		g.work.Boot("n2")
		time.Sleep(5 * time.Second)
		if !g.isGranted("other", time.Minute) {
			g.t.Fatal("a free lock is not granted")
		}
		g.cutOff("n2")
		time.Sleep(pastReset)
		g.wantReset("n2", false)
	})
}

func TestPause_CutOffAtItsStartStillResets(t *testing.T) {
	withHolder(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.cutOff("n1")
		g.operate(g.cluster.PauseFencing)
		g.wantWaits(diagnosis.KindWatchdogArmed, "n1")
		g.wantWaits(diagnosis.KindWatchdogWithdrawn, "")
		g.operate(func() error { return g.cluster.ForceExpire("n1") })
		g.wantFence()
	})
}

func TestPause_CutOffAtItsEndIsNotFenced(t *testing.T) {
	withHolder(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.operate(g.cluster.PauseFencing)
		g.cutOff("n1")
		g.operate(g.cluster.ResumeFencing)
		g.wantWaits(diagnosis.KindWatchdogWithdrawn, "n1")
		g.wantWaits(diagnosis.KindWatchdogArmed, "")
		g.wantNoFence()
	})
}

func TestPause_ForcedExpiryIsNotFenced(t *testing.T) {
	withHolder(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.operate(g.cluster.PauseFencing)
		g.operate(func() error { return g.cluster.ForceExpire("n1") })
		g.wantNoFence()
	})
}

// TestPause_LostWithdrawalIsNoProof: the pause is lost too, and the node cannot tell the new master. A single server pins no watchdog.
func TestPause_LostWithdrawalIsNoProof(t *testing.T) {
	withHolder(t, gulmtest.ClusterOptions{Servers: 1}, func(g *guard) {
		g.cluster.LoseEntries(func() { g.operate(g.cluster.PauseFencing) })
		g.cutOff("n1")
		g.cutOff("n2")
		time.Sleep(2 * time.Minute)
		if _, w := g.known(); w.Withdrawn {
			g.t.Fatal("the withdrawal is not lost")
		}
		g.wantRefusal()
		g.wantReset("n1", false)
	})
}

func TestPause_KeepsTheIdleMode(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		_, before := g.known()
		g.operate(g.cluster.PauseFencing)
		g.operate(g.cluster.ResumeFencing)
		if _, after := g.known(); after != before || !after.FeedsIdle {
			g.t.Errorf("the servers know %+v, and knew %+v", after, before)
		}
	})
}

func TestPause_FailedProbeStillResets(t *testing.T) {
	withWatchdogs(t, gulmtest.ClusterOptions{}, func(g *guard) {
		j := g.hold(client.FenceNode)
		g.operate(g.cluster.PauseFencing)
		j.exit()
		time.Sleep(pastReset)
		g.wantReset("n1", true)
	})
}

func TestPause_WorksOverASlowLink(t *testing.T) {
	withHolder(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.cluster.Net.SetRoundTrip(time.Second, "n1")
		defer g.cluster.Net.RepairUplinks()
		for _, call := range []func() error{g.cluster.PauseFencing, g.cluster.ResumeFencing} {
			g.operate(call)
			time.Sleep(pastReset)
			g.wantWaits(diagnosis.KindWatchdogArmed, "")
			g.wantWaits(diagnosis.KindWatchdogWithdrawn, "")
		}
		g.wantReset("n1", false)
	})
}

// TestPause_EachOneNeedsItsConfirmation: the servers cannot know whether the node has heard of the resume.
func TestPause_EachOneNeedsItsConfirmation(t *testing.T) {
	withHolder(t, gulmtest.ClusterOptions{}, func(g *guard) {
		g.operate(g.cluster.PauseFencing)
		g.cutOff("n1")
		g.operate(g.cluster.ResumeFencing)
		g.operate(g.cluster.PauseFencing)
		time.Sleep(pastReset)
		g.wantWaits(diagnosis.KindWatchdogArmed, "n1")
		g.cluster.Net.HealAll()
		time.Sleep(pastReset)
		g.wantWaits(diagnosis.KindWatchdogArmed, "")
	})
}
