//go:build e2e

package server_test

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// cutServers cuts the power of the servers, and starts them again.
func (w *world) cutServers(servers ...string) {
	w.t.Helper()
	for _, s := range servers {
		w.PowerOffServer(s)
	}
	for _, s := range servers {
		w.StartServer(s)
	}
	time.Sleep(2 * time.Second) // in which a master that has kept its power steps down
	w.AwaitMaster(time.Minute)
}

func (w *world) inDoubt() bool { return w.status(w.AwaitMaster(time.Minute)).GetInDoubt() }

// checkFencedOnly fails the test if another machine than the given one was fenced.
func (w *world) checkFencedOnly(machine string) {
	w.t.Helper()
	for _, c := range w.Power.Calls() {
		if c.Plan.Node != machine {
			w.t.Errorf("%s was fenced", c.Plan.Node)
		}
	}
}

// blackoutWithLostDisk cuts the power of all servers. The last one comes back with an empty disk. Only a bare majority
// is there for the election, since four of five would open no doubt.
func (w *world) blackoutWithLostDisk() (lost string) {
	w.t.Helper()
	lost = w.servers()[len(w.servers())-1]
	early, late := w.servers()[:len(w.servers())/2+1], w.servers()[len(w.servers())/2+1:]
	for _, s := range late {
		w.PowerOffServer(s)
	}
	w.WipeServer(lost)
	w.cutServers(early...)
	for _, s := range late {
		w.StartServer(s)
	}
	if !w.inDoubt() {
		w.t.Fatal("no doubt is open")
	}
	return lost
}

// TestReplace_ProceedsInDoubt: the doubt waits for the server that has lost its disk, so the replacement must not
// wait for the doubt.
func TestReplace_ProceedsInDoubt(t *testing.T) {
	for name, opt := range map[string]gulmtest.ClusterOptions{
		"three servers":    {Nodes: 1, FenceServers: true},
		"five servers":     {Nodes: 1, FenceServers: true, Servers: 5},
		"unfenced servers": {Nodes: 1},
		"automatic":        {Nodes: 1, FenceServers: true, Settings: `replace_servers = "auto"`},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, opt, func(t *testing.T, w *world) {
				u := w.boot("n1")
				held := u.take("held", client.EX)
				time.Sleep(5 * time.Second)
				lost := w.blackoutWithLostDisk()
				x := u.startLock("x", client.EX)
				if name != "automatic" {
					time.Sleep(30 * time.Second)
					w.letIn(lost)
				}
				x.granted(2 * expiry)
				w.awaitVoters()
				if err := held.Valid(); err != nil {
					t.Errorf("the held lock: %v", err)
				}
				w.checkNoneExpired()

				w.agree()
				time.Sleep(time.Second)
				w.KillServer(w.others(lost)[0])
				u.take("with the new disk", client.EX)
			})
		})
	}
}

// TestReplace_NewDiskIsNoEvidence: only the lost disk knew a lock of a node that is cut off. The new disk has no
// entries that the master lacks, which says nothing about the old one.
func TestReplace_NewDiskIsNoEvidence(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 2}, func(t *testing.T, w *world) {
		a, b := w.boot("n1"), w.boot("n2")
		lost := w.Master()
		w.loseEntries(func() {
			a.take("x", client.EX)
			w.Net.Host("n1").Pause()
		})
		w.WipeServer(lost)
		w.StartServer(lost)
		x := b.startLock("x", client.EX)
		w.letIn(lost)
		w.awaitVoters()
		w.grantedAfterFence(x, "n1")
	})
}

// TestReplace_AfterLateServerInDoubt: a server returns during the doubt. When another one loses its disk, the first is needed for
// the replacement.
func TestReplace_AfterLateServerInDoubt(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 2}, func(t *testing.T, w *world) {
		w.boot("n1")
		late := w.Master()
		w.loseEntries(func() { w.boot("n2") })
		w.Node("n2").Kill()
		w.StartServer(late)
		time.Sleep(5 * time.Second)
		master := w.Master()
		lost := w.others(master)[0]
		if lost == late {
			lost = w.others(master)[1]
		}
		w.WipeServer(lost)
		w.StartServer(lost)
		time.Sleep(2 * expiry)
		w.letIn(lost)
		w.awaitVoters()
	})
}

// TestFence_UnderWayProceedsAfterPowerCut: the agent may have switched the machine off, so that it is not booting. No
// request needs to wait for its locks.
func TestFence_UnderWayProceedsAfterPowerCut(t *testing.T) {
	for _, victim := range []string{"lk3", "n1"} {
		t.Run(victim, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Nodes: 3, FenceServers: true}, func(t *testing.T, w *world) {
				w.awaitServers()
				w.boot("n1").take("a", client.EX)
				w.boot("n2").take("b", client.EX)
				w.Power.Set(victim, fencetest.Behaviour{Hang: true})
				if victim == "n1" {
					w.Node("n1").Kill()
				} else {
					w.PowerOffServer(victim)
				}
				w.Await(time.Minute, "the agent", func() bool { return len(w.Power.CallsFor(victim)) > 0 })
				time.Sleep(time.Second)
				w.Power.Set(victim, fencetest.Behaviour{})

				w.cutAllPower()
				w.cutServers(w.others(victim)...)
				w.Node("n3").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
					_, _ = boot.Dial(ctx) // a join would wait for the end of the doubt
					<-ctx.Done()
				})
				w.awaitState(victim, member.Fenced, 2*expiry)
				time.Sleep(5 * expiry)
				w.checkFencedOnly(victim)
			})
		})
	}
}

// TestDoubt_DoesNotWaitForFailedMachine: a machine had failed before the power cut. Whether its fence had failed or
// succeeded, a node that needs locks does not wait for it to boot.
func TestDoubt_DoesNotWaitForFailedMachine(t *testing.T) {
	for name, c := range map[string]struct {
		servers int
		victim  string
		state   member.State
		cut     []string
	}{
		"fenced server, one more is cut":  {3, "lk3", member.Fenced, []string{"lk2"}},
		"fenced server, all are cut":      {3, "lk3", member.Fenced, []string{"lk1", "lk2"}},
		"expired server, one more is cut": {3, "lk3", member.Expired, []string{"lk2"}},
		"fenced node":                     {1, "n2", member.Fenced, []string{"lk1"}},
		"expired node":                    {1, "n2", member.Expired, []string{"lk1"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: c.servers, Nodes: 2, FenceServers: c.servers > 1}, func(t *testing.T, w *world) {
				u := w.boot("n1")
				held := u.take("held", client.EX)
				w.boot("n2").take("b", client.EX)
				if c.state == member.Expired {
					w.Power.Set(c.victim, fencetest.Behaviour{Fail: -1})
				}
				if c.victim == "n2" {
					w.Node("n2").Kill()
				} else {
					w.awaitServers()
					w.PowerOffServer(c.victim)
				}
				w.awaitState(c.victim, c.state, time.Minute)
				time.Sleep(time.Second)

				w.cutServers(c.cut...)
				w.Power.Set(c.victim, fencetest.Behaviour{})
				began := time.Now()
				at := u.startLock("x", client.EX).granted(2 * expiry)
				calls := w.Power.CallsFor(c.victim)
				if last := calls[len(calls)-1]; !last.Cut || last.Start.Before(began) || last.Start.After(at) {
					t.Errorf("granted without a fence since the power cut: %+v", last)
				}
				if err := held.Valid(); err != nil {
					t.Errorf("the held lock: %v", err)
				}
				w.checkFencedOnly(c.victim)
			})
		})
	}
}

// TestDoubt_FencedMachineKeepsItsTimeWhileOthersDo: a second fence would not end the doubt, and would interrupt a boot
// that may.
func TestDoubt_FencedMachineKeepsItsTimeWhileOthersDo(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 2, FenceServers: true}, func(t *testing.T, w *world) {
		w.awaitServers()
		u := w.boot("n1") // n2 is logged out
		w.PowerOffServer("lk3")
		w.awaitState("lk3", member.Fenced, time.Minute)
		w.cutServers("lk2")
		x := u.startLock("x", client.EX)
		time.Sleep(time.Minute)
		if calls := w.Power.Calls(); x.answered() || len(calls) != 1 {
			t.Fatalf("a request was answered: %v; fences: %+v", x.answered(), calls)
		}
		if _, err := w.admin(w.Master()).AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "n2", Operator: "root"}); err != nil {
			t.Fatal(err)
		}
		x.granted(expiry)
		w.checkFencedOnly("lk3")
	})
}

// TestServers_ChangeInDoubt: a machine that is gone for good is exchanged for another one while the doubt waits for it.
func TestServers_ChangeInDoubt(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 1, FenceServers: true, Spares: 2}, func(t *testing.T, w *world) {
		w.awaitServers()
		u := w.boot("n1")
		w.PowerOffServer("lk3")
		w.cutServers("lk1", "lk2")
		x := u.startLock("x", client.EX)
		w.change(func(s ccs.Source) (ccs.Source, error) {
			s, err := ccs.AddServers(s, "lk4")
			if err != nil {
				return s, err
			}
			return ccs.RemoveServers(s, "lk3")
		})
		w.StartServer("lk4")
		w.awaitLineup()
		if x.answered() || !w.inDoubt() {
			t.Fatal("the doubt ended, although only the disk of lk3 could show that nothing is lost")
		}
		if _, err := w.admin(w.Master()).AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "lk3", Operator: "root"}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.admin(w.Master()).AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "lk5", Operator: "root"}); err != nil {
			t.Fatal(err)
		}
		x.granted(2 * expiry)
	})
}
