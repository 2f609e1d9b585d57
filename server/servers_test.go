//go:build e2e

package server_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// TestServers_VanishedStandbyIsFenced like any node, and logs in as a new
// incarnation after its machine has booted.
func TestServers_VanishedStandbyIsFenced(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		time.Sleep(10 * expiry)
		w.checkNoneExpired()
		gone := w.others(w.Master())[0]
		began := time.Now()
		w.KillServer(gone)
		w.awaitState(gone, member.Fenced, time.Minute)
		if took := w.expiredAt(gone).Sub(began); took < expiry || took > expiry+4*time.Second {
			t.Errorf("%s was expired after %v", gone, took)
		}
		if calls := w.Power.Calls(); len(calls) != 1 || calls[0].Plan.Node != gone {
			t.Errorf("fences: %+v", calls)
		}
		w.StartServer(gone)
		w.awaitState(gone, member.LoggedIn, time.Minute)
		if n := w.member(gone); n.Incarnation != 2 {
			t.Errorf("%s is in incarnation %d", gone, n.Incarnation)
		}
		w.agree()
	})
}

// TestServers_VanishedMasterIsFenced by the new master, after a full grace period.
func TestServers_VanishedMasterIsFenced(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		old := w.Master()
		w.KillServer(old)
		next := w.AwaitMaster(time.Minute)
		w.awaitState(old, member.Fenced, time.Minute)
		took := w.logs.find("master", "server="+next)
		if grace := w.expiredAt(old).Sub(took[len(took)-1].At); grace < expiry {
			t.Errorf("the old master was expired %v after the takeover", grace)
		}
	})
}

// TestServers_LogoutAndRestartAreNotFenced: a clean shutdown, a process that is
// restarted, and an old master that becomes a standby of the new one.
func TestServers_LogoutAndRestartAreNotFenced(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		left := w.others(w.Master())[0]
		if err := w.ShutdownServer(t.Context(), left, false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(shorter(10 * expiry))
		if n := w.member(left); n.State != member.LoggedOut {
			t.Errorf("%s is %v", left, n.State)
		}
		w.StartServer(left)
		w.awaitState(left, member.LoggedIn, time.Minute)

		old := w.Master()
		w.KillServer(old)
		time.Sleep(expiry / 3)
		w.StartServer(old)
		w.AwaitMaster(time.Minute)
		time.Sleep(shorter(10 * expiry))

		if err := w.Server(w.Master()).Leave(t.Context(), false); err != nil { // hands the mastership over
			t.Fatal(err)
		}
		time.Sleep(shorter(10 * expiry))
		w.checkNoneExpired()
	})
}

// TestServers_MinorityDoesNotFence: a master is cut off with one node, and then each
// server alone. A server without quorum fences neither servers nor nodes; the
// majority fences the other side once; two sides never fence each other.
func TestServers_MinorityDoesNotFence(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		old := w.Master()
		w.Net.Partition([]string{old, "n1"}, append(w.others(old), "n2", "n3"))
		x.granted(time.Minute)
		w.awaitState(old, member.Fenced, time.Minute)
		for _, e := range append(w.logs.find("node expired"), w.logs.find("fence begins")...) {
			if e.Attrs["server"] == old || e.Attrs["node"] != old && e.Attrs["node"] != "n1" {
				t.Errorf("%s logged %q of %s", e.Attrs["server"], e.Message, e.Attrs["node"])
			}
		}
		w.Net.HealAll()
		w.StartServer(old) // its power was cut
		w.awaitServers()
		calls := len(w.Power.Calls())
		w.Net.Partition(w.servers(), w.servers())
		time.Sleep(20 * expiry)
		if now := len(w.Power.Calls()); now != calls {
			t.Errorf("%d fences without any quorum: %+v", now-calls, w.Power.Calls()[calls:])
		}
		w.Net.HealAll()
		w.AwaitMaster(time.Minute)
		time.Sleep(10 * expiry)
		if now := len(w.Power.Calls()); now != calls {
			t.Errorf("%d fences after the network healed: %+v", now-calls, w.Power.Calls()[calls:])
		}
		w.awaitServers()
	})
}

// TestServers_ExpiredServerThatBecomesMasterHandsOver: a standby whose fence hangs
// is elected; it hands mastership over instead of fencing itself. A node on its machine
// holds a lock, so that its return alone does not end the fence.
func TestServers_ExpiredServerThatBecomesMasterHandsOver(t *testing.T) {
	elected := 0
	for seed := range uint64(12) {
		if !proctest.Full() && elected > 0 {
			break
		}
		seeded(t, seed, fenced, func(t *testing.T, w *world) {
			w.awaitServers()
			master := w.Master()
			cut := w.others(master)[seed%2]
			w.boot("n1", func(c *client.Config) { c.Node, c.Machine = cut, cut }, bootID("boot-"+cut+"-0")).take("r", client.EX)
			w.Power.Set(cut, behaviourHang)
			w.Net.Partition([]string{cut, "n1"}, w.others(cut))
			w.awaitState(cut, member.Expired, time.Minute)
			w.Net.HealAll()
			w.agree()
			time.Sleep(expiry) // until it is probed again, the others stand first
			w.Power.Set(cut, fencetest.Behaviour{Delay: time.Second})
			w.KillServer(master)
			w.AwaitMaster(time.Minute)
			time.Sleep(expiry / 2)
			w.StartServer(master)
			w.Await(2*time.Minute, "the fence of "+cut, func() bool { return len(w.logs.find("fence succeeded", "node="+cut)) == 1 })
			if own := w.logs.find("fence begins", "node="+cut, "server="+cut); len(own) > 0 {
				t.Error("a server fenced itself")
			}
			elected += len(w.logs.find("this server's own machine is to be fenced, the mastership is handed over", "server="+cut))
		})
	}
	if elected == 0 {
		t.Error("the expired server was never elected, so nothing was shown")
	}
}

// TestServers_OneMachineServerAndNode: only the silence of the node fails the machine.
func TestServers_OneMachineServerAndNode(t *testing.T) {
	both := func(server string) func(*client.Config) {
		return func(c *client.Config) { c.Node, c.Machine = server, server }
	}
	for _, dies := range []string{"server", "node"} {
		t.Run("the "+dies+" dies", func(t *testing.T) {
			bubble(t, fenced, func(t *testing.T, w *world) {
				w.awaitServers()
				machine := w.others(w.Master())[0]
				n1 := w.boot("n1", both(machine), bootID("boot-"+machine+"-0"))
				n2 := w.boot("n2")
				n1.take("r", client.EX)
				x := n2.enqueue("r", client.EX)
				time.Sleep(10 * expiry)
				w.checkNoneExpired()
				if n1.node.State() != client.StateSafe {
					t.Fatalf("with both alive the node is %v", n1.node.State())
				}
				w.logs.on(func(e entry) {
					if e.is("node expired", "node="+machine) && dies == "server" && n1.node.State() < client.StateLost {
						t.Errorf("the node was %v when it was expired", n1.node.State())
					}
				})
				if dies == "server" {
					w.KillServer(machine)
					time.Sleep(3 * expiry)
					w.checkNoneExpired()
					if got := n1.received(client.EventJeopardy); len(got) > 0 || x.answered() {
						t.Errorf("the failure of its server has disturbed the node: %+v", got)
					}
					w.disconnect("n1")
				} else {
					w.Node("n1").Kill()
				}
				x.granted(time.Minute)
				if w.member(machine).State != member.Fenced {
					t.Errorf("the machine is %v", w.member(machine).State)
				}
				if calls := w.Power.Calls(); len(calls) != 1 || calls[0].Plan.Node != machine {
					t.Errorf("fences: %+v", calls)
				}
				w.Disk.Fenced("n1", n1.node.Incarnation())
			})
		})
	}
}

// TestServers_SwitchedOff: with fence_servers = no servers are not expired.
func TestServers_SwitchedOff(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.KillServer(w.others(w.Master())[0])
		time.Sleep(10 * expiry)
		w.checkNoneExpired()
		for _, s := range w.servers() {
			if n := w.member(s); n.Name != "" {
				t.Errorf("%s is known as a node, %v", s, n.State)
			}
		}
	})
}

// TestServers_CatchUpBeforeTheyCount: a server that was away while much happened
// counts for no commit before it has the whole log: a grant committed with its vote
// survives the loss of the other servers' memory.
func TestServers_CatchUpBeforeTheyCount(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		n1 := w.boot("n1")
		away := w.others(w.Master())[0]
		if err := w.ShutdownServer(t.Context(), away, false); err != nil {
			t.Fatal(err)
		}
		held := n1.take("held", client.EX)
		for range 200 {
			l := n1.take("r", client.PR)
			if err := l.Unlock(); err != nil {
				t.Fatal(err)
			}
		}
		w.StartServer(away)
		w.awaitState(away, member.LoggedIn, time.Minute)
		other := w.others(w.Master())
		for _, s := range other {
			if s != away {
				w.KillServer(s)
			}
		}
		l := n1.take("r", client.EX) // committed by the master and the one that was away
		old := w.Master()
		w.agree()
		w.KillServer(old)
		for _, s := range other {
			if s != away {
				w.StartServer(s)
			}
		}
		w.AwaitMaster(time.Minute)
		w.Await(time.Minute, "n1 to be safe", func() bool { return held.Valid() == nil && l.Valid() == nil })
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := w.boot("n2").TryLock(ctx, "held", client.PR); !is(err, client.ErrTryFailed) {
			t.Errorf("the lock was forgotten: %v", err)
		}
	})
}

// TestServers_returnEndsFence: the link of a lock server is down for 19 s, and its fence waits for
// an operator. It held no locks, so it is accepted again by itself: as the same process, after a
// restart of the process, and after a reboot.
func TestServers_returnEndsFence(t *testing.T) {
	proctest.Long(t)
	for name, restart := range map[string]func(w *world, server string){
		"same process": func(*world, string) {},
		"new process":  func(w *world, server string) { w.KillServer(server); w.StartServer(server) },
		"new boot":     func(w *world, server string) { w.PowerOffServer(server); w.StartServer(server) },
	} {
		for _, master := range []bool{true, false} {
			bubble(t, fenced, func(t *testing.T, w *world) {
				w.awaitServers()
				server := w.Master()
				if !master {
					server = w.others(server)[0]
				}
				l := w.boot("n1").take("r", client.EX)
				w.Power.Set(server, fencetest.Behaviour{Fail: -1})
				w.Net.Partition([]string{server}, append(w.others(server), w.NodeNames()...))
				time.Sleep(19 * time.Second)
				if n := w.member(server); n.State != member.Expired {
					t.Fatalf("%s: %s is %v, nothing is shown", name, server, n.State)
				}

				w.Net.HealAll()
				restart(w, server)
				w.awaitState(server, member.LoggedIn, expiry)
				tried := len(w.Power.Calls())
				time.Sleep(5 * time.Minute)
				if n := w.member(server); n.State != member.LoggedIn || len(w.Power.Calls()) != tried || l.Valid() != nil {
					t.Errorf("%s: %s is %v, fences %+v, lock: %v", name, server, n.State, w.Power.Calls(), l.Valid())
				}
			})
		}
	}
}

// TestServers_returnDoesNotReleaseLocks: a node with locks runs on the machine of the lock server
// that is back. Its fence is still needed, and status names the reboot that would prove it, too.
func TestServers_returnDoesNotReleaseLocks(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		machine := w.others(w.Master())[0]
		node := w.boot("n1", func(c *client.Config) { c.Node, c.Machine = machine, machine }, bootID("boot-"+machine+"-0"))
		node.take("r", client.EX)
		x := w.boot("n2").enqueue("r", client.EX)
		w.Power.Set(machine, fencetest.Behaviour{Fail: -1})
		w.Net.Partition([]string{machine, "n1"}, append(w.others(machine), "n2"))
		w.awaitState(machine, member.Expired, time.Minute)
		w.Net.HealAll()
		time.Sleep(time.Minute)
		if n := w.member(machine); n.State != member.Expired || x.answered() {
			t.Errorf("%s is %v, lock given away: %v", machine, n.State, x.answered())
		}
		if said := strings.Join(w.status(w.Master()).GetWaitingFor(), "\n"); !strings.Contains(said, "reboot "+machine) {
			t.Errorf("status: %s", said)
		}

		w.kill("n1")
		w.PowerOffServer(machine)
		w.StartServer(machine)
		x.granted(time.Minute)
		w.awaitState(machine, member.LoggedIn, time.Minute)
	})
}
