//go:build e2e

package server_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// TestTwins_SecondMachineWaitsForTheFence: two machines were installed from one image, and both
// call themselves n1. The network of the first fails while it has a lock, and the second wants
// to log in all the time. Its new boot ID proves nothing about the first machine.
func TestTwins_SecondMachineWaitsForTheFence(t *testing.T) {
	const fenceTakes = 20 * time.Second
	for name, c := range map[string]struct {
		machine string // of the second one
		early   bool   // it wants to log in while the first one is still connected
		message string
	}{
		"other hardware":                {"another", false, "two machines use one node name, the second one may not log in"},
		"unknown hardware":              {"", false, "login waits for the end of the earlier incarnation: not known to be the same machine, two may use one node name"},
		"unknown hardware, both alive":  {"", true, "two machines use one node name, the second one may not log in"},
		"copied hardware ID, both live": {"n1", true, "two machines use one node name, the second one may not log in"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
				first := w.boot("n1").take("disk", client.EX)
				w.Power.Set("n1", fencetest.Behaviour{Delay: fenceTakes})
				if !c.early {
					w.disconnect("n1")
				}

				began := time.Now()
				dialled := make(chan error, 1)
				w.Node("n2").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
					_, err := boot.Dial(ctx, bootID("twin"), func(cfg *client.Config) { cfg.Node, cfg.Machine = "n1", c.machine })
					dialled <- err
					<-ctx.Done()
				})
				if c.early {
					time.Sleep(5 * time.Second)
					w.disconnect("n1")
				}
				time.Sleep(expiry / 2)
				if text := strings.Join(w.status(w.Master()).GetWaitingFor(), "\n"); !strings.Contains(text, "login of node n1 from") ||
					!strings.Contains(text, "two machines") {
					t.Errorf("status waits for %q", text)
				}

				if err := <-dialled; err != nil {
					t.Fatal(err)
				}
				if took := time.Since(began); took < fenceTakes || first.Valid() == nil {
					t.Errorf("logged in after %v; the first machine's lock: %v", took, first.Valid())
				}
				if n := w.member("n1"); strings.Contains(n.Fence.By, "reboot") {
					t.Errorf("ledger: %+v", n.Fence)
				}
				if len(w.logs.find(c.message, "node=n1")) == 0 {
					t.Errorf("not in the log: %s", c.message)
				}
			})
		})
	}
}

// TestTwins_CopyOfAVirtualMachine: a virtual machine was copied with its hardware, or its host
// is cut off and another one has started it again. The copy gets the name only when the first
// one has lost its locks by its own clock.
func TestTwins_CopyOfAVirtualMachine(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		time.Sleep(10 * time.Second)
		first := w.boot("n1").take("disk", client.EX)
		w.disconnect("n1")
		second := w.boot("n2", bootID("copy"), func(c *client.Config) { c.Node, c.Machine = "n1", "n1" })
		if first.Valid() == nil {
			t.Error("the first machine still holds its lock")
		}
		second.take("disk", client.EX)
		w.checkNoneExpired()
	})
}

// TestTwins_ForcedExpiryOfALiveNode: an operator expires a node that runs. Its copy waits until
// the node has lost its locks.
func TestTwins_ForcedExpiryOfALiveNode(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		first := w.boot("n1").take("disk", client.EX)
		w.Power.Set("n1", behaviourHang)
		w.disconnect("n1")
		force := &gulmv1.ForceExpireRequest{Node: "n1", Operator: "bob", Reason: "on fire"}
		if _, err := w.admin(w.Master()).ForceExpire(t.Context(), force); err != nil {
			t.Fatal(err)
		}
		w.boot("n2", bootID("copy"), func(c *client.Config) { c.Node, c.Machine = "n1", "n1" })
		if first.Valid() == nil {
			t.Error("the first machine still holds its lock")
		}
	})
}

// TestReboot_QuickRebootOfAServer: a lock server whose machine boots faster than it expires logs
// in as its next incarnation, and is not fenced.
func TestReboot_QuickRebootOfAServer(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		for range 3 { // one of them is master
			for _, server := range w.servers() {
				before := w.member(server).Incarnation
				w.PowerOffServer(server)
				time.Sleep(time.Second)
				w.StartServer(server)
				w.Await(time.Minute, "login of "+server, func() bool {
					n := w.member(server)
					return n.State == member.LoggedIn && n.Incarnation == before+1
				})
			}
		}
		if calls := w.Power.Calls(); len(calls) > 0 {
			t.Errorf("fences: %+v", calls)
		}
	})
}

// TestTwins_FirstMachineStaysCutOff: a switch has cut the first machine off the storage. The new
// boot ID of the second one does not show that the first has booted, so the access stays cut.
func TestTwins_FirstMachineStaysCutOff(t *testing.T) {
	for machine, cut := range map[string]bool{"another": true, "n1": false} {
		bubble(t, gulmtest.ClusterOptions{Servers: fewServers, Proves: "access", Settings: "fence_rehearsal_interval = 30"}, func(t *testing.T, w *world) {
			w.Power.Set("n1", fencetest.Behaviour{Access: true})
			w.boot("n1")
			time.Sleep(firstRehearse + 5*time.Second)
			w.kill("n1")
			w.awaitState("n1", member.Fenced, time.Minute)
			w.boot("n2", bootID("twin"), func(cfg *client.Config) { cfg.Node, cfg.Machine = "n1", machine })
			time.Sleep(2 * time.Minute)
			if o := w.member("n1").Ledger.Outlets; len(o) != 1 || o[0].Cut != cut {
				t.Errorf("login from machine %s: %+v", machine, o)
			}
		})
	}
}
