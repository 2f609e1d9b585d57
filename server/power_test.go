//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// lostAgent is how long the agent of a lost master may take effect: its start, its timeout and the settle time.
const lostAgent = 5*time.Second + time.Minute + settle

// withPowerOn runs a test in a cluster whose switch has an on.
func withPowerOn(t *testing.T, opt gulmtest.ClusterOptions, test func(t *testing.T, w *world)) {
	t.Helper()
	opt.PowerOn = true
	bubble(t, opt, test)
}

// failHolder kills n1 while it holds a lock, and returns the request of n2 for that lock.
func (w *world) failHolder(b fencetest.Behaviour) *waiter {
	n1, n2 := w.boot("n1"), w.boot("n2")
	n1.take("r", client.EX)
	x := n2.enqueue("r", client.EX)
	w.Power.Set("n1", b)
	w.kill("n1")
	return x
}

// awaitOn waits until the outlet of a machine is on and nothing is owed to it.
func (w *world) awaitOn(name string, limit time.Duration) {
	w.t.Helper()
	w.Await(limit, "the power-on of "+name, func() bool {
		return w.Master() != "" && !w.Power.Off(name) && len(w.member(name).Ledger.PowerOn.Owed) == 0
	})
}

func (w *world) awaitOff(name string) {
	w.t.Helper()
	w.Await(time.Minute, "the off of "+name, func() bool { return w.Power.Off(name) })
}

func (w *world) acknowledgeAs(name string) error {
	_, err := w.admin(w.Master()).AcknowledgeFence(w.t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: name, Operator: "alice"})
	return err
}

func TestPowerOn_LocksDoNotWaitForIt(t *testing.T) {
	withPowerOn(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		x := w.failHolder(fencetest.Behaviour{OnDelay: 15 * time.Second})
		w.awaitOff("n1")
		off := time.Now()
		if took := x.granted(time.Minute).Sub(off); took > time.Second {
			t.Errorf("the lock was granted %v after the off", took)
		}
		w.checkShown(diagnosis.KindPowerOn, diagnosis.Handled)
		w.awaitOn("n1", 16*time.Second)
		w.awaitOnlyAbsent()
		if a := w.member("n1").Fence.Attempts; len(a) != 2 || a[1].Agent != "fence_sim on" {
			t.Errorf("the ledger has %+v", a)
		}
	})
}

// TestPowerOn_MasterKilledAtEachStep: the master is killed when it has stored a step, which the others may not have.
func TestPowerOn_MasterKilledAtEachStep(t *testing.T) {
	for _, step := range []state.Command{
		state.FenceStarted{}, state.FenceAttempted{}, state.FenceSucceeded{}, state.PowerOnStarted{}, state.PowerOnEnded{}, state.PowerOnSettled{},
	} {
		for _, after := range moments() {
			t.Run(fmt.Sprintf("%T/%v", step, after), func(t *testing.T) {
				var kill atomic.Pointer[func()]
				opt := gulmtest.ClusterOptions{OnStore: func(_ string, stored bool, c state.Command) {
					if stored && fmt.Sprintf("%T", c) == fmt.Sprintf("%T", step) {
						if f := kill.Swap(nil); f != nil {
							time.AfterFunc(after, *f)
						}
					}
				}}
				withPowerOn(t, opt, func(_ *testing.T, w *world) {
					first := w.Master()
					kill.Store(new(func() { w.KillServer(first) }))
					x := w.failHolder(fencetest.Behaviour{Delay: time.Second, Lands: true, Late: true, OnDelay: time.Second})
					w.Await(time.Minute, "the step", func() bool { return w.Server(first) == nil })
					x.granted(time.Minute)
					w.awaitOn("n1", lostAgent+time.Minute)
					time.Sleep(2 * time.Second)
					w.awaitOn("n1", 0)
				})
			})
		}
	}
}

// TestPowerOn_AfterOvertakenFence: the machine is back while the switch works on the off, which then takes effect.
func TestPowerOn_AfterOvertakenFence(t *testing.T) {
	slow := fencetest.Behaviour{Delay: 20 * time.Second, Lands: true, Late: true}
	overtake := func(w *world, name string, boot func()) {
		w.Await(time.Minute, "the agent", func() bool { return len(w.Power.CallsFor(name)) > 0 })
		boot()
		w.awaitState(name, member.Fenced, 15*time.Second)
		w.awaitOff(name)
	}
	t.Run("node", func(t *testing.T) {
		withPowerOn(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			w.failHolder(slow)
			overtake(w, "n1", func() {
				w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) { _, _ = boot.Dial(ctx) })
			})
			time.Sleep(5 * time.Second)
			if !w.Power.Off("n1") {
				t.Error("switched on during the settle time")
			}
			w.awaitOn("n1", settle)
		})
	})
	t.Run("lock server", func(t *testing.T) {
		withPowerOn(t, gulmtest.ClusterOptions{FenceServers: true}, func(t *testing.T, w *world) {
			name := w.others(w.Master())[0]
			w.awaitState(name, member.LoggedIn, time.Minute)
			w.Power.Set(name, slow)
			w.PowerOffServer(name)
			overtake(w, name, func() { w.StartServer(name) })
			time.Sleep(5 * time.Second)
			if p := w.checkHeadline(diagnosis.KindServerOff, diagnosis.Warning); strings.Contains(fmt.Sprint(w.Diagnose().Problems(time.Now())), "systemctl start") {
				t.Errorf("advice for a machine that is off: %+v", p)
			}
			w.awaitOn(name, settle)
		})
	})
}

func TestPowerOn_PauseOfFencing(t *testing.T) {
	withPowerOn(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		w.failHolder(fencetest.Behaviour{Fail: 1, Late: true})
		w.awaitState("n1", member.Fenced, time.Minute)
		if _, err := w.admin(w.Master()).PauseFencing(t.Context(), &gulmv1.PauseFencingRequest{Operator: "alice", Reason: "work"}); err != nil {
			t.Fatal(err)
		}
		w.awaitOn("n1", settle+5*time.Second)
	})
}

func TestPowerOn_FailsUntilRepairedOrAcknowledged(t *testing.T) {
	for _, acknowledged := range []bool{false, true} {
		withPowerOn(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			w.failHolder(fencetest.Behaviour{OnFails: true}).granted(time.Minute)
			time.Sleep(settle)
			w.checkShown(diagnosis.KindPowerOnFailed, diagnosis.Warning)
			if acknowledged {
				if err := w.acknowledgeAs("n1"); err != nil {
					t.Fatal(err)
				}
			}
			w.Power.Set("n1", fencetest.Behaviour{})
			time.Sleep(70 * time.Second)
			if w.Power.Off("n1") != acknowledged {
				t.Errorf("acknowledged: %v, off: %v", acknowledged, !acknowledged)
			}
			w.awaitOnlyAbsent()
			if err := w.acknowledgeAs("n1"); !is(err, gulmerr.ErrNotPending) {
				t.Errorf("nothing is left to acknowledge: %v", err)
			}
		})
	}
}

func TestPowerOn_NotOwed(t *testing.T) {
	t.Run("acknowledged fence", func(t *testing.T) {
		withPowerOn(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			w.failHolder(fencetest.Behaviour{Delay: 10 * time.Second, Lands: true, Late: true})
			w.Await(time.Minute, "the debt", func() bool { return len(w.member("n1").Ledger.PowerOn.Owed) == 1 })
			w.Disk.FenceReported("n1", 1)
			if err := w.acknowledgeAs("n1"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * settle)
			if !w.Power.Off("n1") {
				t.Error("switched on")
			}
		})
	})
	t.Run("fabric", func(t *testing.T) {
		withPowerOn(t, gulmtest.ClusterOptions{Servers: 1, Proves: "access"}, func(t *testing.T, w *world) {
			w.failHolder(fencetest.Behaviour{}).granted(time.Minute)
			time.Sleep(settle)
			if p := w.member("n1").Ledger.PowerOn; !w.Power.Off("n1") || len(p.Owed) > 0 {
				t.Errorf("switched on, or about to be: %+v", p)
			}
		})
	})
}

// TestS2_LatePowerOnDoesNotUndoNewerFence: the on is still on its way when the node, started by hand, fails again.
func TestS2_LatePowerOnDoesNotUndoNewerFence(t *testing.T) {
	for _, failover := range []bool{false, true} {
		withPowerOn(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			var ons atomic.Int32
			w.Power.PoweredOn = func(string) { ons.Add(1) }
			w.failHolder(fencetest.Behaviour{OnDelay: 35 * time.Second}).granted(time.Minute)
			w.Await(time.Second, "the on", func() bool { return w.member("n1").Ledger.PowerOn.Running != 0 })
			w.boot("n1")
			w.Power.Set("n1", fencetest.Behaviour{OnFails: true})
			w.kill("n1")
			if failover {
				w.KillServer(w.Master())
				w.AwaitMaster(time.Minute)
			}
			w.awaitState("n1", member.Expired, time.Minute)
			if said := fmt.Sprint(w.status(w.Master()).GetWaitingFor()); !strings.Contains(said, "an earlier power-on could undo it") {
				t.Errorf("status says %s", said)
			}
			w.Await(lostAgent+settle, "the newer fence", func() bool { return len(w.Power.CallsFor("n1")) == 2 })
			if ons.Load() != 1 {
				t.Errorf("failover: %v: the off was sent before the earlier on took effect", failover)
			}
			time.Sleep(settle)
			w.awaitOff("n1")
		})
	}
}

// TestPowerOn_AfterFenceByHand: fence_node was interrupted after its off, or has run to its end.
func TestPowerOn_AfterFenceByHand(t *testing.T) {
	off := &gulmv1.FenceAttempt{Method: "power", Device: "switch", Agent: "fence_sim off", Outcome: "ok"}
	on := &gulmv1.FenceAttempt{Method: "power", Device: "switch", Agent: "fence_sim on", Outcome: "ok"}
	cut := &gulmv1.FenceAttempt{Method: "power", Device: "switch", Agent: "fence_sim off", Outcome: "cancelled", Late: true}
	for name, c := range map[string]struct {
		run  *gulmv1.ManualFence
		owed time.Duration
	}{
		"complete":    {&gulmv1.ManualFence{Fenced: true, Attempts: []*gulmv1.FenceAttempt{off, on}}, 0},
		"without on":  {&gulmv1.ManualFence{Fenced: true, Attempts: []*gulmv1.FenceAttempt{off}}, 2 * time.Second},
		"interrupted": {&gulmv1.ManualFence{Attempts: []*gulmv1.FenceAttempt{cut}}, settle + 2*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withPowerOn(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
				if err := w.boot("n1").node.Logout(t.Context()); err != nil {
					t.Fatal(err)
				}
				w.Power.Set("n1", fencetest.Behaviour{OnDelay: 2 * time.Second})
				w.Power.Cut("n1")
				began := time.Now()
				if _, err := w.admin(w.Master()).RecordFence(t.Context(), &gulmv1.RecordFenceRequest{Node: "n1", Operator: "alice", Fence: c.run}); err != nil {
					t.Fatal(err)
				}
				w.Await(2*settle, "the end of the debt", func() bool { return len(w.member("n1").Ledger.PowerOn.Owed) == 0 })
				if took := time.Since(began); took < c.owed || took > c.owed+time.Second || w.Power.Off("n1") != (c.owed == 0) {
					t.Errorf("owed for %v, want %v; off: %v", took, c.owed, w.Power.Off("n1"))
				}
			})
		})
	}
}

// TestPowerOn_DeviceWithoutAnswer: a BMC does not answer while its machine is off, which keeps the login blocked.
func TestPowerOn_DeviceWithoutAnswer(t *testing.T) {
	withPowerOn(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		w.failHolder(fencetest.Behaviour{Fail: 1, Late: true, Power: fence.PowerNone}).granted(time.Minute)
		w.Await(settle+5*time.Second, "the on", func() bool { return !w.Power.Off("n1") })
		if !w.member("n1").Ledger.Held {
			t.Fatal("the login is not blocked any more")
		}
		w.Power.Cut("n1") // the abandoned off, later than expected
		w.awaitOn("n1", 3*settle)
	})
}

// TestPowerOn_FenceCommandIsNotInterruptedByAReboot: it may be between its off and its on. An acknowledgement ends it.
func TestPowerOn_FenceCommandIsNotInterruptedByAReboot(t *testing.T) {
	for _, acknowledged := range []bool{false, true} {
		withPowerOn(t, gulmtest.ClusterOptions{Servers: fewServers, Settings: `fence_command = "/usr/local/sbin/site-fence"`}, func(t *testing.T, w *world) {
			w.failHolder(fencetest.Behaviour{Delay: 20 * time.Second})
			w.Await(time.Minute, "the command", func() bool { return len(w.Power.CallsFor("n1")) > 0 })
			if acknowledged {
				w.Disk.FenceReported("n1", 1)
				if err := w.acknowledgeAs("n1"); err != nil {
					t.Fatal(err)
				}
			} else {
				w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) { _, _ = boot.Dial(ctx) })
			}
			w.awaitState("n1", member.Fenced, 15*time.Second)
			w.Await(settle, "the end of the block", func() bool { return !w.member("n1").Ledger.Held })
			if calls := w.Power.CallsFor("n1"); len(calls) != 1 || !calls[0].Done || (calls[0].Err != nil) != acknowledged {
				t.Errorf("acknowledged: %v, the command: %+v", acknowledged, calls)
			}
		})
	}
}
