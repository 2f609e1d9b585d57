//go:build e2e

package server_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// inContainer makes a client whose boot ID proves nothing.
func inContainer(c *client.Config) { yes := true; c.Container = &yes }

// bootID gives a client a boot ID.
func bootID(id string) func(*client.Config) { return func(c *client.Config) { c.BootID = id } }

// kill ends all processes of a node and waits for that.
func (w *world) kill(node string) {
	w.t.Helper()
	w.Node(node).Kill()
	w.Await(time.Minute, "the end of "+node, func() bool { return !w.Node(node).Up() })
}

// TestReboot_ReleasesLocksWithoutFence: a node that has booted again need not wait
// for its own fence, whether or not it was expired already; its old locks are
// released.
func TestReboot_ReleasesLocksWithoutFence(t *testing.T) {
	for _, expired := range []bool{false, true} {
		bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			n1, n2 := w.boot("n1"), w.boot("n2")
			n1.take("r", client.EX)
			x := n2.enqueue("r", client.EX)
			w.Power.Set("n1", behaviourHang)
			w.kill("n1")
			if expired {
				w.awaitState("n1", member.Expired, time.Minute)
			}
			began := time.Now()
			again := w.boot("n1")
			if again.node.Incarnation() != 2 {
				t.Errorf("incarnation %d", again.node.Incarnation())
			}
			granted := x.granted(time.Minute)
			if took := granted.Sub(began); !expired && took > expiry {
				t.Errorf("the reboot took %v to be believed", took)
			}
			// The first heartbeat is acknowledged when the master has seen that the old session is gone.
			if took := time.Since(granted); took > look {
				t.Errorf("the login took another %v", took)
			}
			n := w.member("n1")
			if n.Fence.State != member.FenceSucceeded || n.Fence.Incarnation != 1 ||
				!strings.Contains(n.Fence.By, "reboot (boot id boot-n1-1 -> boot-n1-2)") {
				t.Errorf("ledger: %+v", n.Fence)
			}
			if len(w.logs.find("node rebooted, its earlier incarnation has ended", "node=n1")) != 1 {
				t.Error("not in the log")
			}
		})
	}
}

// TestReboot_NotTrusted: with trust_reboot = "no", and for containers old and new, a
// new boot ID proves nothing: the node waits for its fence.
func TestReboot_NotTrusted(t *testing.T) {
	for name, c := range map[string]struct {
		settings    string
		first, then []func(*client.Config)
	}{
		"trust_reboot = no": {settings: `trust_reboot = "no"`},
		"was a container":   {first: []func(*client.Config){inContainer}},
		"is a container":    {then: []func(*client.Config){inContainer}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: fewServers, Settings: c.settings}, func(t *testing.T, w *world) {
				n1, n2 := w.boot("n1", c.first...), w.boot("n2")
				n1.take("r", client.EX)
				x := n2.enqueue("r", client.EX)
				w.Power.Set("n1", fencetest.Behaviour{Delay: 30 * time.Second})
				w.kill("n1")
				began := time.Now()
				dialled := make(chan error, 1)
				w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
					_, err := boot.Dial(ctx, c.then...)
					dialled <- err
				})
				if at := x.granted(2 * time.Minute); at.Sub(began) < expiry+30*time.Second-expiry/2 {
					t.Errorf("lock was released after %v, before the fence", at.Sub(began))
				}
				if n := w.member("n1"); strings.Contains(n.Fence.By, "reboot") {
					t.Errorf("ledger: %+v", n.Fence)
				}
				<-dialled // the fence has cut the power of the new incarnation as well
			})
		})
	}
}

// TestReboot_CloneOfALiveNodeIsRefused: another machine with the same name is not
// taken for a reboot while the first one sends heartbeats.
func TestReboot_CloneOfALiveNodeIsRefused(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		l := n1.take("r", client.EX)
		ctx, cancel := context.WithTimeout(t.Context(), 10*expiry)
		defer cancel()
		dialled := make(chan error, 1)
		w.Node("n2").Boot(func(_ context.Context, boot *gulmtest.Boot) {
			_, err := boot.Dial(ctx, bootID("clone"), func(c *client.Config) { c.Node = "n1" })
			dialled <- err
		})
		if err := <-dialled; !errors.Is(err, client.ErrStaleIncarnation) {
			t.Errorf("the clone: %v", err)
		}
		if err := l.Valid(); err != nil || w.member("n1").Incarnation != 1 {
			t.Errorf("the node: %v", err)
		}
		w.checkNoneExpired()
	})
}

// TestReboot_SameBootIDAfterAPowerFence: the fence did not cut the power. The node
// cannot log in, which is logged, until it has really booted.
func TestReboot_SameBootIDAfterAPowerFence(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		same := bootID("the same")
		w.boot("n1", same)
		w.kill("n1")
		w.awaitState("n1", member.Fenced, time.Minute)
		if n := w.member("n1"); !n.Fence.Power {
			t.Fatalf("ledger: %+v", n.Fence)
		}
		dialled := make(chan error, 1)
		w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
			_, err := boot.Dial(ctx, same)
			dialled <- err
		})
		if err := <-dialled; !is(err, gulmerr.ErrFenceLied) || !strings.Contains(err.Error(), `proves = "access"`) {
			t.Errorf("login: %v", err)
		}
		alarms := w.logs.find("node was fenced by cutting its power and comes back with the same boot id: its fence method does not fence")
		if len(alarms) == 0 || w.status(w.Master()).GetCounters()["fence_lies"] == 0 {
			t.Error("no alarm")
		}
		w.kill("n1")
		w.boot("n1", bootID("another"))
	})
}

// TestReboot_SameBootIDAfterAFabricFence: a node that was only cut off from storage
// logs in without a reboot.
func TestReboot_SameBootIDAfterAFabricFence(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Proves: "access"}, func(t *testing.T, w *world) {
		same := bootID("the same")
		w.boot("n1", same)
		w.kill("n1")
		w.awaitState("n1", member.Fenced, time.Minute)
		if again := w.boot("n1", same); again.node.Incarnation() != 2 {
			t.Errorf("incarnation %d", again.node.Incarnation())
		}
	})
}

// TestReboot_machineThatIsBackIsNotCutOffAgain: the first fence of a machine failed, and it has
// booted by itself before the next attempt. That one waits for the login that proves the reboot.
func TestReboot_machineThatIsBackIsNotCutOffAgain(t *testing.T) {
	const nextAttempt = 5 * time.Second
	// firstFence returns so long before the next attempt.
	firstFence := func(w *world, node string, lead time.Duration) {
		w.Power.Set(node, fencetest.Behaviour{Fail: 1})
		w.Await(time.Minute, "the first fence of "+node, func() bool { return len(w.Power.CallsFor(node)) == 1 })
		time.Sleep(nextAttempt - lead)
	}

	t.Run("node", func(t *testing.T) {
		bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			w.boot("n1").take("r", client.EX)
			w.Node("n1").Kill()
			firstFence(w, "n1", 700*time.Millisecond)
			req := &gulmv1.LoginRequest{
				Cluster: "sim", Node: "n1", BootId: "second", LoginId: make([]byte, 16), Process: "test", Hardware: host.NamedHardware("n1"),
			}
			req.LoginId[0] = 1
			if _, err := w.core(w.Master()).Login(t.Context(), req); !is(err, gulmerr.ErrNotFenced) {
				t.Fatalf("first login: %v", err)
			}
			time.Sleep(time.Second)
			req.Replaces = 1
			reply, err := w.core(w.Master()).Login(t.Context(), req)
			if err != nil {
				t.Fatalf("second login: %v", err)
			}
			if _, err := w.core(w.Master()).Logout(t.Context(), &gulmv1.LogoutRequest{Session: reply.GetSession(), LoginId: req.LoginId}); err != nil {
				t.Error(err)
			}
			if calls := w.Power.CallsFor("n1"); len(calls) != 1 {
				t.Errorf("n1 was fenced %d times", len(calls))
			}
		})
	})
	t.Run("lock server", func(t *testing.T) {
		bubble(t, fenced, func(t *testing.T, w *world) {
			w.awaitServers()
			machine := w.others(w.Master())[0]
			w.boot("n1", func(c *client.Config) { c.Node, c.Machine = machine, machine }, bootID("boot-"+machine+"-0")).take("r", client.EX)
			w.Node("n1").Kill()
			w.PowerOffServer(machine)
			// The master needs up to a second to hear the server, whose login must come after the next attempt is due.
			firstFence(w, machine, 1500*time.Millisecond)
			w.Net.BlockPort(machine, w.Master()+":40040")
			w.StartServer(machine)
			time.Sleep(2 * time.Second)
			w.Net.UnblockPorts()
			w.awaitState(machine, member.LoggedIn, time.Minute)
			time.Sleep(time.Minute)
			if calls := w.Power.CallsFor(machine); len(calls) != 1 {
				t.Errorf("%s was fenced %d times", machine, len(calls))
			}
		})
	})
}

// TestReboot_UntrustedServerWithKeptLocksIsFenced: the answers of the new lock server do not keep the earlier boot logged in.
func TestReboot_UntrustedServerWithKeptLocksIsFenced(t *testing.T) {
	for name, x := range map[string]struct {
		join client.JoinOptions
		// crashes: the machine does not shut down, so the lock is an orphan.
		crashes bool
	}{
		"fence":  {},
		"lease":  {join: client.JoinOptions{Policy: client.PolicyLease, Lease: 2 * expiry}},
		"orphan": {crashes: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Combined: true, FenceServers: true, Virtual: true}, func(t *testing.T, w *world) {
				machine := w.others(w.Master())[0]
				w.awaitState(machine, member.LoggedIn, time.Minute)
				u := w.boot(machine, func(c *client.Config) {
					if c.Dialer = w.Dialer(machine + "-node"); !x.crashes {
						client.Internal().Daemon(c).RunDir = t.TempDir()
					}
				})
				u.holdIn("vm", x.join, client.Persistent)
				u.logOut()
				time.Sleep(3 * expiry)
				w.checkNoneExpired()

				w.PowerOffServer(machine)
				w.StartServer(machine)
				w.Await(time.Minute, "the release of the lock", func() bool {
					return !slices.ContainsFunc(w.status(w.Master()).GetWaits(), func(x *gulmv1.Wait) bool { return x.GetKind() == string(diagnosis.KindBoot) }) &&
						w.member(machine).Fence.State == member.FenceSucceeded
				})
				if by := w.member(machine).Fence.By; strings.Contains(by, "reboot") {
					t.Errorf("ended by %s", by)
				}
			})
		})
	}
}
