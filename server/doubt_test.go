//go:build e2e

package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// grantedAfterFence waits for a lock, and fails the test unless the node was fenced before the grant.
func (w *world) grantedAfterFence(x *waiter, node string) {
	w.t.Helper()
	at := x.granted(time.Hour)
	for _, c := range w.Power.CallsFor(node) {
		if c.Cut && !c.Start.Add(c.Dur).After(at) {
			return
		}
	}
	w.t.Errorf("the lock was granted at %v, before node %s was fenced", at, node)
}

// wantFenced fails the test unless just these nodes were fenced.
func (w *world) wantFenced(nodes ...string) {
	w.t.Helper()
	var fenced []string
	for _, c := range w.Power.Calls() {
		fenced = append(fenced, c.Plan.Node)
	}
	slices.Sort(fenced)
	if fenced = slices.Compact(fenced); !slices.Equal(fenced, nodes) {
		w.t.Errorf("fenced: %v, want %v", fenced, nodes)
	}
}

// bootAfterFence waits until a node is fenced, and boots it.
func (w *world) bootAfterFence(node string) *user {
	w.t.Helper()
	w.awaitState(node, member.Fenced, 2*time.Minute)
	return w.boot(node)
}

// TestDoubt_forgottenLockIsFenced: a server has lost the newest entries of its log, and with them the
// exclusive lock of a node. The node is fenced before anyone else gets the lock. A node that holds
// what the server knows goes on.
func TestDoubt_forgottenLockIsFenced(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		a, b := w.boot("n1"), w.boot("n2")
		kept := a.take("known", client.EX)
		disk := w.CopyDisk("lk1")
		b.take("forgotten", client.EX)

		w.ForgetSince("lk1", disk)
		w.AwaitMaster(time.Minute)
		w.grantedAfterFence(a.startLock("forgotten", client.EX), "n2")
		if a.node.Valid() != nil || kept.Mode() != client.EX {
			t.Error("the node with a known lock has lost it")
		}
		w.agree()
	})
}

// TestDoubt_forgottenUnlockIsNotRepaired: a node that has seen a lost entry is fenced, also if it holds nothing that the
// servers lack. One whose request was lost before its reply arrived sends it again.
func TestDoubt_forgottenUnlockIsNotRepaired(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		a, b := w.boot("n1"), w.boot("n2")
		unlocked := a.take("x", client.EX)
		disk := w.CopyDisk("lk1")
		if err := unlocked.UnlockWait(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.Net.CutOneWay("lk1", "n2")
		x := b.startLock("x", client.EX)
		time.Sleep(100 * time.Millisecond)
		w.Net.Break("lk1", "n2")
		w.ForgetSince("lk1", disk)
		w.Net.HealAll()

		w.grantedAfterFence(x, "n1")
		w.wantFenced("n1")
	})
}

// TestDoubt_forgottenLogin: the login of a node is lost together with its lock. The node is fenced.
func TestDoubt_forgottenLogin(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		a := w.boot("n1")
		disk := w.CopyDisk("lk1")
		w.boot("n2").take("x", client.EX)
		w.ForgetSince("lk1", disk)
		w.AwaitMaster(time.Minute)
		w.grantedAfterFence(a.startLock("x", client.EX), "n2")
		w.boot("n2").take("y", client.EX)
	})
}

// TestDoubt_forgottenTwice: a server loses entries twice, and only the second time the byte range of a node.
// The node is fenced before another one gets the range.
func TestDoubt_forgottenTwice(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		w.boot("n1")
		b := w.boot("n2")
		lockRange := func(u *user) {
			if _, err := u.RangeLock(t.Context(), "file", client.Range{Kind: client.RangeWrite}); err != nil {
				t.Fatal(err)
			}
		}
		older := w.CopyDisk("lk1")
		lockRange(b)
		w.ForgetSince("lk1", w.CopyDisk("lk1"))
		b.take("x", client.EX)
		w.wantFenced()

		w.Node("n1").Kill() // it has seen the first doubt, which is lost now
		w.ForgetSince("lk1", older)
		time.Sleep(time.Second)
		lockRange(w.boot("n1"))
		if len(w.Power.CallsFor("n2")) == 0 {
			t.Error("two nodes have the range")
		}
	})
}

// TestDoubt_twoHarmlessOnes: the power of the only server fails again before the first doubt has ended. The positions that the
// nodes have got in between are not lost.
func TestDoubt_twoHarmlessOnes(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		a, b := w.boot("n1"), w.boot("n2")
		held := a.take("held", client.EX)
		for range 3 {
			w.Blackout(time.Second, 0)
			w.AwaitMaster(time.Minute)
			time.Sleep(expiry / 2)
		}
		b.startLock("x", client.EX).granted(time.Minute)
		if err := held.Valid(); err != nil {
			t.Error(err)
		}
		w.checkNoneExpired()
	})
}

// TestDoubt_otherLog: a node has gone on after a loss, and waits for a lock. Then the server has the log from
// before the loss again. The node is fenced if it has seen an entry since, which it has not during the doubt.
func TestDoubt_otherLog(t *testing.T) {
	for _, closed := range []bool{false, true} {
		t.Run(fmt.Sprint("after the end of the first doubt: ", closed), func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
				a, b := w.boot("n1"), w.boot("n2")
				a.take("x", client.EX)
				short := w.CopyDisk("lk1")
				time.Sleep(time.Minute) // the servers write entries that no node sees
				long := w.CopyDisk("lk1")

				w.ForgetSince("lk1", short)
				w.AwaitMaster(time.Minute)
				time.Sleep(time.Second)
				x := b.startLock("x", client.EX)
				if closed {
					a.take("z", client.EX)
				}
				w.wantFenced()
				w.ForgetSince("lk1", long)
				w.AwaitMaster(time.Minute)
				if closed {
					w.awaitState("n2", member.Fenced, time.Minute)
					<-x.done
					return
				}
				b.take("y", client.EX)
				w.wantFenced()
			})
		})
	}
}

// TestDoubt_rebootAfterRefusal: a machine has seen lost entries, and cannot be fenced. Its next boot ends the wait, but not
// before the former one must have given up its locks.
func TestDoubt_rebootAfterRefusal(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		a := w.boot("n1")
		w.Power.Set("n2", fencetest.Behaviour{Fail: -1})
		w.LoseEntries(func() { w.boot("n2").take("x", client.EX) })
		x := a.startLock("x", client.EX)
		time.Sleep(time.Minute)
		if text := strings.Join(w.status("lk1").GetWaitingFor(), "; "); x.answered() || !strings.Contains(text, "n2 has seen lost entries and must be reset") {
			t.Fatalf("a request was answered: %v; the master waits for %q", x.answered(), text)
		}

		w.Node("n2").Kill()
		time.Sleep(time.Second)
		w.boot("n2")
		x.granted(time.Minute)
	})
}

// TestDoubt_silentNodes: a node that is not known to be logged in may hold a lost lock, too. It is
// fenced if it does not come, or an operator acknowledges it. Status names it until then.
func TestDoubt_silentNodes(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 3}, func(t *testing.T, w *world) {
		a := w.boot("n1")
		disk := w.CopyDisk("lk1")
		w.ForgetSince("lk1", disk)
		w.AwaitMaster(time.Minute)
		x := a.startLock("x", client.EX)
		time.Sleep(time.Second)

		if !w.status("lk1").GetInDoubt() {
			t.Error("status does not say that nothing is granted")
		}
		text := strings.Join(w.status("lk1").GetWaitingFor(), "; ")
		if !strings.Contains(text, "n2, n3") || strings.Contains(text, "n1") {
			t.Errorf("the master waits for %q", text)
		}
		if _, err := w.admin("lk1").AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "n3", Operator: "root"}); err != nil {
			t.Errorf("acknowledgement: %v", err)
		}
		x.granted(startDelay + time.Minute)
		for _, c := range w.Power.Calls() {
			if c.Plan.Node != "n2" {
				t.Errorf("node %s was fenced", c.Plan.Node)
			}
		}
		if n := w.member("n2"); n.State != member.Fenced {
			t.Errorf("node n2 is %v", n.State)
		}
	})
}

// TestDoubt_nextMaster: a master that takes over while a doubt is open inherits it, with the fences,
// and asks the nodes again. An earlier doubt, that has ended, changes nothing.
func TestDoubt_nextMaster(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		a, b := w.boot("n1"), w.boot("n2")
		w.ForgetSince("lk1", w.CopyDisk("lk1"))
		a.take("x", client.EX)
		disk := w.CopyDisk("lk1")
		b.take("y", client.EX)
		w.ForgetSince("lk1", disk)
		for range 3 {
			w.AwaitMaster(time.Minute)
			time.Sleep(expiry / 2)
			w.KillServer("lk1")
			w.StartServer("lk1")
		}
		a.take("y", client.EX)
		w.awaitState("n2", member.Fenced, time.Second)
	})
}

// TestDoubt_lastsLong: a node that cannot be fenced keeps the doubt open for half an hour. Nodes that have
// attached stay logged in all the time, also if they test whether requests are answered, and their
// requests are carried out afterwards.
func TestDoubt_lastsLong(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		a := w.boot("n1", func(c *client.Config) { c.Probes = []client.Probe{client.RoundTripProbe()} })
		held := a.take("held", client.EX)
		w.Power.Set("n2", fencetest.Behaviour{Fail: -1})
		w.ForgetSince("lk1", w.CopyDisk("lk1"))
		w.AwaitMaster(time.Minute)
		x := a.startLock("x", client.EX)

		time.Sleep(shorter(30 * time.Minute))
		if x.answered() || a.node.State() != client.StateSafe || held.Valid() != nil {
			t.Fatalf("a request was answered: %v; the node is %v", x.answered(), a.node.State())
		}
		w.Power.Set("n2", fencetest.Behaviour{})
		x.granted(time.Hour)
		if len(w.logs.find("node expired", "node=n1")) > 0 {
			t.Error("the node was expired")
		}
	})
}

// TestDoubt_oneOfThreeForgets: a standby was cut off when a node got a lock. Then the power of the other two
// servers fails, and one of them comes back without the end of its log. No server that runs knows of
// the lock, but no second node gets it while the first one may write. If the third server comes back in time, the lock is
// known, and nothing is fenced.
func TestDoubt_oneOfThreeForgets(t *testing.T) {
	for _, back := range []bool{false, true} {
		t.Run(fmt.Sprint("the master comes back: ", back), func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Nodes: 2}, func(t *testing.T, w *world) {
				a, b := w.boot("n1"), w.boot("n2")
				master := w.Master()
				forgetful, apart := w.others(master)[0], w.others(master)[1]
				w.Net.Partition([]string{apart}, append(w.others(apart), "n1", "n2"))
				disk := w.CopyDisk(forgetful)
				held := a.take("x", client.EX)

				w.PowerOffServer(master)
				w.PowerOffServer(forgetful)
				w.SetDisk(forgetful, disk)
				for _, other := range append(w.others(apart), "n1", "n2") {
					w.Net.Heal(apart, other)
				}
				w.StartServer(forgetful)
				if back {
					time.Sleep(time.Second)
					w.StartServer(master)
				}
				w.AwaitMaster(time.Minute)

				x := b.startLock("x", client.EX)
				if back {
					time.Sleep(time.Minute)
					if x.answered() || held.Valid() != nil {
						t.Fatalf("the other node has an answer: %v; the holder: %v", x.answered(), held.Valid())
					}
					if err := held.Unlock(); err != nil {
						t.Fatal(err)
					}
					x.granted(time.Minute)
					w.checkNoneExpired()
					return
				}
				w.grantedAfterFence(x, "n1")
			})
		})
	}
}

// TestDoubt_missingServerHasNothingMore: a doubt ends at once when the missing server comes back and has no
// later entries. Nodes that are off are not fenced for it.
func TestDoubt_missingServerHasNothingMore(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 2}, func(t *testing.T, w *world) {
		a := w.boot("n1") // n2 stays off
		held := a.take("held", client.EX)
		w.agree()
		master := w.Master()
		forgetful := w.others(master)[0]
		w.PowerOffServer(master)
		w.PowerOffServer(forgetful)
		w.StartServer(forgetful)
		w.AwaitMaster(time.Minute)
		x := a.startLock("x", client.EX)
		time.Sleep(30 * time.Second)
		if text := strings.Join(w.status(w.Master()).GetWaitingFor(), "; "); x.answered() || !strings.Contains(text, "lock server "+master) {
			t.Errorf("a request was answered: %v; the master waits for %q", x.answered(), text)
		}

		w.StartServer(master)
		x.granted(5 * time.Second)
		if held.Valid() != nil {
			t.Errorf("the held lock: %v", held.Valid())
		}
		w.checkNoneExpired()
	})
}
