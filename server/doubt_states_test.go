//go:build e2e

package server_test

import (
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

const (
	// longLease is far longer than any of these tests may take.
	longLease = time.Hour
	// shortDelay is their fence_start_delay.
	shortDelay = 40 * time.Second
)

func withShortDelay(nodes int) gulmtest.ClusterOptions {
	return gulmtest.ClusterOptions{Servers: 1, Nodes: nodes, Settings: "fence_start_delay = 40"}
}

// holdIn takes a lock in a lockspace of its own.
func (u *user) holdIn(name string, opt client.JoinOptions, options ...client.Option) *client.Lock {
	u.w.t.Helper()
	l, err := u.space(name, opt).Lock(u.w.t.Context(), "r", client.EX, options...)
	if err != nil {
		u.w.t.Fatal(err)
	}
	return l
}

func (u *user) holdLongLease(options ...client.Option) *client.Lock {
	u.w.t.Helper()
	return u.holdIn("long", client.JoinOptions{Policy: client.PolicyLease, Lease: longLease}, options...)
}

func (u *user) logOut() {
	u.w.t.Helper()
	if err := u.node.Logout(u.w.t.Context()); err != nil {
		u.w.t.Fatal(err)
	}
}

func (w *world) cutOffUntilExpired(node string) {
	w.t.Helper()
	w.disconnect(node)
	w.awaitState(node, member.Expired, time.Minute)
}

// machineStates bring n2 into a state.
var machineStates = map[string]func(*world){
	"never seen":    func(*world) {},
	"idle":          func(w *world) { w.bootIdle("n2", withPrograms()) },
	"holder":        func(w *world) { w.boot("n2").take("r", client.EX) },
	"lease":         func(w *world) { w.bootIdle("n2", withPrograms()).holdLongLease() },
	"lease, direct": func(w *world) { w.bootIdle("n2").holdLongLease() },
	"manual":        func(w *world) { w.bootIdle("n2").holdIn("vm", client.JoinOptions{Policy: client.PolicyManual}) },
	"may return": func(w *world) {
		w.bootIdle("n2", withPrograms()).holdLongLease()
		w.cutOffUntilExpired("n2")
	},
	"too late to return": func(w *world) {
		u := w.bootIdle("n2", withPrograms())
		u.holdLongLease()
		u.leased().take("r", client.EX)
		w.cutOffUntilExpired("n2")
		time.Sleep(lease)
	},
	"lease ended": func(w *world) {
		w.bootIdle("n2", withPrograms()).leased().take("r", client.EX)
		w.disconnect("n2")
		w.awaitState("n2", member.Fenced, 2*lease)
	},
	"awaits an operator": func(w *world) {
		w.bootIdle("n2").holdIn("vm", client.JoinOptions{Policy: client.PolicyManual})
		w.cutOffUntilExpired("n2")
	},
	"fenced": func(w *world) {
		w.boot("n2").take("r", client.EX)
		w.disconnect("n2")
		w.awaitState("n2", member.Fenced, time.Minute)
	},
	"logged out": func(w *world) { w.boot("n2").logOut() },
	"logged out, leased orphan": func(w *world) {
		u := w.bootIdle("n2")
		u.holdLongLease(client.Persistent)
		u.logOut()
	},
	"logged out, manual orphan": func(w *world) {
		u := w.bootIdle("n2")
		u.holdIn("vm", client.JoinOptions{Policy: client.PolicyManual}, client.Persistent)
		u.logOut()
	},
}

func TestDoubt_MachineThatStaysAwayIsFencedInEveryState(t *testing.T) {
	for name, prepare := range machineStates {
		t.Run(name, func(t *testing.T) {
			bubble(t, withShortDelay(2), func(t *testing.T, w *world) {
				a := w.boot("n1")
				prepare(w)
				w.disconnect("n2")
				fences := len(w.Power.CallsFor("n2"))
				w.Blackout(time.Second, 0)
				w.AwaitMaster(time.Minute)
				began := time.Now()
				took := a.startLock("x", client.EX).granted(shortDelay + 2*expiry).Sub(began)
				if len(w.Power.CallsFor("n2")) == fences || took < shortDelay-time.Second && name != "fenced" {
					t.Errorf("granted after %v and %d fences", took, len(w.Power.CallsFor("n2"))-fences)
				}
			})
		})
	}
}

// The machine is late, and is expired before it can report. It keeps its lease.
func TestDoubt_LateMachineWithALongLeaseReports(t *testing.T) {
	for name, opt := range map[string]gulmtest.ClusterOptions{
		"fenced":      withShortDelay(2),
		"unfenced":    withShortDelay(2),
		"leases only": {Servers: 1, Nodes: 2, ClusterLease: longLease},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, opt, func(t *testing.T, w *world) {
				if name == "unfenced" {
					w.unfence()
				}
				a, held := w.bootIdle("n1", withPrograms()).leased(), w.bootIdle("n2", withPrograms()).holdLongLease()
				w.disconnect("n2")
				w.Blackout(time.Second, 0)
				w.AwaitMaster(time.Minute)
				x := a.startLock("x", client.EX)
				w.awaitState("n2", member.Expired, time.Minute)
				time.Sleep(2 * expiry)
				if x.answered() {
					t.Fatal("granted before n2 has reported")
				}
				w.reconnect("n2")
				x.granted(2 * expiry)
				w.Await(expiry, "a valid lock", func() bool { return held.Valid() == nil })
				w.wantFenced()
			})
		})
	}
}

// A direct login makes no further call after NODE_EXPIRED, and its first attach comes too early to count.
func TestDoubt_ExpiredDirectLoginThatCallsIsNotFenced(t *testing.T) {
	for _, name := range []string{"awaits an operator", "lease, direct"} {
		t.Run(name, func(t *testing.T) {
			bubble(t, withShortDelay(2), func(t *testing.T, w *world) {
				a := w.boot("n1")
				machineStates[name](w)
				w.cutOffUntilExpired("n2")
				w.Blackout(time.Second, 0)
				w.reconnect("n2")
				w.AwaitMaster(time.Minute)
				a.startLock("x", client.EX).granted(2 * shortDelay)
				w.wantFenced()
			})
		})
	}
}

// The log says that n2 has only a lease, but the lost entries have given it a lock that needs a fence.
func TestDoubt_LeaseDoesNotSpareAMachineThatIsAhead(t *testing.T) {
	for name, late := range map[string]time.Duration{"at once": 0, "late": 2 * expiry, "never": time.Hour} {
		t.Run(name, func(t *testing.T) {
			bubble(t, withShortDelay(2), func(t *testing.T, w *world) {
				a, b := w.boot("n1"), w.bootIdle("n2", withPrograms())
				b.holdLongLease()
				w.LoseEntries(func() {
					b.holdIn("fs", client.JoinOptions{})
					w.disconnect("n2")
				})
				w.AwaitMaster(time.Minute)
				defer time.AfterFunc(late, func() { w.reconnect("n2") }).Stop()
				x := a.startLock("r", client.EX)
				x.granted(min(late+3*expiry, shortDelay+expiry))
				w.grantedAfterFence(x, "n2")
			})
		})
	}
}

// The end of n2's lease is lost, and so is the grant to n1. If n2 could return during the doubt, its lock would be valid while n1
// still runs under the same one.
func TestDoubt_NoReturnWhileTheNextHolderMayRun(t *testing.T) {
	bubble(t, withShortDelay(2), func(t *testing.T, w *world) {
		held := w.bootIdle("n2", withPrograms()).leased().take("r", client.EX)
		next := w.bootIdle("n1", withPrograms()).leased().enqueue("r", client.EX)
		w.cutOffUntilExpired("n2")
		w.LoseEntries(func() {
			next.granted(2 * lease)
			w.disconnect("n1")
		})
		w.reconnect("n2")
		w.Await(2*shortDelay, "the fence of n1", func() bool {
			if held.Valid() == nil {
				t.Fatal("n2 may use its lock while n1 runs")
			}
			return len(w.Power.CallsFor("n1")) > 0
		})
	})
}

// The same, but n1 is reachable, so the doubt ends before n2's lease does. n1 may have written under that lock.
func TestDoubt_NoReturnAfterTheEndOfALeaseMayBeLost(t *testing.T) {
	for name, opt := range map[string]gulmtest.ClusterOptions{
		"fenced":      withShortDelay(2),
		"leases only": {Servers: 1, Nodes: 2, ClusterLease: lease},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, opt, func(t *testing.T, w *world) {
				held := w.bootIdle("n2", withPrograms()).leased().take("r", client.EX)
				other := w.bootIdle("n1", withPrograms())
				if opt.ClusterLease == 0 {
					other.holdIn("fs", client.JoinOptions{}) // so its fence waits for no lease
				}
				next := other.leased().enqueue("r", client.EX)
				w.cutOffUntilExpired("n2")
				w.LoseEntries(func() { next.granted(2 * lease) })
				w.reconnect("n2")
				w.AwaitMaster(time.Minute)
				for end := time.Now().Add(3*shortDelay + lease); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
					if held.Valid() == nil {
						t.Fatal("n2 may use a lock that n1 has had since")
					}
				}
				if w.inDoubt() {
					t.Error("the doubt has not ended")
				}
			})
		})
	}
}

func TestDoubt_StatusNamesAMachineThatCannotBeFenced(t *testing.T) {
	bubble(t, withShortDelay(3), func(t *testing.T, w *world) {
		w.unfence()
		a := w.boot("n1")
		w.bootIdle("n2", withPrograms()).holdIn("long", client.JoinOptions{Policy: client.PolicyLease, Lease: 2 * shortDelay})
		w.disconnect("n2")
		w.Blackout(time.Second, 0)
		w.AwaitMaster(time.Minute)
		x := a.startLock("x", client.EX)
		w.awaitState("n2", member.Expired, time.Minute)
		text := strings.Join(w.status("lk1").GetWaitingFor(), "; ")
		for _, want := range []string{
			"waits until node n3 has reported its log position, or is fenced (begins in",
			"node n2 cannot be fenced now, so the wait lasts until it has reported its log position, or its lease has ended",
		} {
			if !strings.Contains(text, want) {
				t.Errorf("%q lacks %q", text, want)
			}
		}
		x.granted(3 * shortDelay)
		w.wantFenced("n3")
	})
}

// n2 stays off. After a power failure or a shutdown it may be booting again, but not after a crash of the lock server's process.
func TestDoubt_CrashOfTheMasterDoesNotRestartTheWait(t *testing.T) {
	for name, stop := range map[string]func(*world){
		"crash":         func(w *world) { w.KillServer("lk1") },
		"power failure": func(w *world) { w.PowerOffServer("lk1") },
		"shutdown": func(w *world) {
			if err := w.ShutdownServer(w.t.Context(), "lk1", true); err != nil {
				w.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			opt := withShortDelay(2)
			opt.FenceServers = true // only then does the log have the server's boot ID
			bubble(t, opt, func(t *testing.T, w *world) {
				a := w.boot("n1")
				w.Blackout(time.Second, 0)
				x := a.startLock("x", client.EX)
				time.Sleep(shortDelay * 2 / 3)
				stop(w)
				w.StartServer("lk1")
				restarted := time.Now()
				if took := x.granted(2 * shortDelay).Sub(restarted); took < shortDelay != (name == "crash") {
					t.Errorf("granted %v after the restart", took)
				}
				w.grantedAfterFence(x, "n2")
			})
		})
	}
}

// All three servers return from the second power failure, so no new doubt is opened. n2 is booting all the same.
func TestDoubt_SecondPowerFailureRestartsTheWait(t *testing.T) {
	for _, fenceServers := range []bool{true, false} {
		bubble(t, gulmtest.ClusterOptions{Servers: 3, Nodes: 3, FenceServers: fenceServers, Settings: "fence_start_delay = 40"}, func(t *testing.T, w *world) {
			w.boot("n1").take("a", client.EX)
			w.boot("n2").take("b", client.EX)
			w.PowerOffServer("lk3")
			w.cutServers("lk1", "lk2")
			time.Sleep(shortDelay * 2 / 3)
			if !w.inDoubt() {
				t.Fatal("no doubt is open")
			}
			w.disconnect("n2")
			w.Blackout(time.Minute, 0)
			w.AwaitMaster(time.Minute)
			time.Sleep(shortDelay - 2*time.Second)
			w.wantFenced()
			w.Await(shortDelay, "the fence of n2", func() bool { return len(w.Power.CallsFor("n2")) > 0 })
		})
	}
}

// lk3 was shut down before the doubt, which says nothing about a boot of n2.
func TestDoubt_CrashLoopDoesNotRestartTheWaitWhileAServerIsShutDown(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 3, Nodes: 2, FenceServers: true, Settings: "fence_start_delay = 40"}, func(t *testing.T, w *world) {
		w.boot("n1")
		if err := w.ShutdownServer(t.Context(), "lk3", true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		w.cutServers("lk1", "lk2")
		if !w.inDoubt() {
			t.Fatal("no doubt is open")
		}
		for range 4 {
			time.Sleep(shortDelay * 2 / 3)
			w.KillServer("lk1")
			w.KillServer("lk2")
			w.StartServer("lk1")
			w.StartServer("lk2")
			w.AwaitMaster(time.Minute)
		}
		if len(w.Power.CallsFor("n2")) == 0 {
			t.Error("n2 is still not fenced")
		}
	})
}

// Without possible log loss no fence awaits a node that holds nothing. With it, no request can bring a fence forward.
func TestStart_StatusAnnouncesOnlyFencesThatCome(t *testing.T) {
	for _, inDoubt := range []bool{false, true} {
		bubble(t, withShortDelay(2), func(t *testing.T, w *world) {
			w.boot("n1").take("r", client.EX)
			w.bootIdle("n2", withPrograms())
			w.disconnect("n1")
			w.disconnect("n2")
			if inDoubt {
				w.PowerOffServer("lk1")
			} else {
				w.KillServer("lk1")
			}
			w.StartServer("lk1")
			text := strings.Join(w.status(w.AwaitMaster(time.Minute)).GetWaitingFor(), "; ")
			for phrase, want := range map[string]bool{"n1 has not come back": true, "n2 has not come back": inDoubt, "as soon as a request": !inDoubt} {
				if strings.Contains(text, phrase) != want {
					t.Errorf("in doubt: %v; has %q: %v; %s", inDoubt, phrase, !want, text)
				}
			}
		})
	}
}
