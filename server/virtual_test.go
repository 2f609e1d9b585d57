//go:build e2e

package server_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// dialOn boots a node whose login may have to wait, and again after each loss of its power.
func (w *world) dialOn(node string) {
	w.Node(node).Boot(func(ctx context.Context, boot *gulmtest.Boot) {
		if _, err := boot.Dial(ctx); err == nil {
			<-ctx.Done()
		}
	})
}

// endedByReboot reports whether the next boot of a node ends its first incarnation while its fence device is dead.
func (w *world) endedByReboot(node string) bool {
	w.Power.Set(node, fencetest.Behaviour{Fail: -1})
	w.dialOn(node)
	time.Sleep(10 * expiry)
	return w.member(node).Incarnation > 1
}

func TestVirtual_RebootIsProofOnlyAfterABootOfTheWholeCluster(t *testing.T) {
	powerFailure := func(w *world) {
		for _, s := range w.servers() {
			w.PowerOffServer(s)
		}
	}
	startAll := func(w *world) {
		for _, s := range w.servers() {
			if w.Server(s) == nil {
				w.StartServer(s)
			}
		}
		w.AwaitMaster(time.Minute)
	}
	failOver := func(w *world) {
		master := w.Master()
		w.KillServer(master)
		w.AwaitMaster(time.Minute)
		w.StartServer(master)
	}
	for name, c := range map[string]struct {
		// happens ends with n1 off and all servers running. n2 is off unless it survives.
		happens            func(w *world)
		physical, survives bool
		proves             bool
	}{
		"physical machine":           {happens: func(*world) {}, physical: true, proves: true},
		"virtual machine":            {happens: func(*world) {}},
		"power failure":              {happens: func(w *world) { powerFailure(w); startAll(w) }, proves: true},
		"power failure and failover": {happens: func(w *world) { powerFailure(w); startAll(w); failOver(w) }, proves: true},
		"a server stays off": {
			happens: func(w *world) {
				powerFailure(w)
				w.StartServer("lk1")
				w.StartServer("lk2")
				w.AwaitMaster(time.Minute)
			}, proves: true,
		},
		"servers restart twice before a master serves": {
			happens: func(w *world) {
				powerFailure(w)
				w.StartServer("lk1")
				time.Sleep(expiry)
				w.KillServer("lk1")
				startAll(w)
			}, proves: true,
		},
		"restart of all server processes": {happens: func(w *world) {
			for _, s := range w.servers() {
				w.KillServer(s)
			}
			startAll(w)
		}},
		"servers reboot in turn, and then restart": {happens: func(w *world) {
			for _, s := range w.servers() {
				w.PowerOffServer(s)
				w.AwaitMaster(time.Minute)
				w.StartServer(s)
				time.Sleep(expiry)
			}
			for _, s := range w.servers() {
				w.KillServer(s)
			}
			startAll(w)
		}},
		"a server stays up": {happens: func(w *world) { w.PowerOffServer("lk1"); w.PowerOffServer("lk2"); startAll(w) }},
		"a server stays up, and returns late": {happens: func(w *world) {
			w.PowerOffServer("lk1")
			w.PowerOffServer("lk2")
			w.KillServer("lk3")
			w.StartServer("lk1")
			w.StartServer("lk2")
			w.AwaitMaster(time.Minute)
			startAll(w)
			time.Sleep(expiry)
		}},
		"a node stays up": {happens: func(w *world) { powerFailure(w); startAll(w) }, survives: true},
		"a node stays up, and fails with the master": {
			happens: func(w *world) {
				powerFailure(w)
				startAll(w)
				time.Sleep(expiry)
				w.kill("n2")
				failOver(w)
			},
			survives: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Virtual: !c.physical}, func(t *testing.T, w *world) {
				w.boot("n1").take("r", client.EX)
				w.boot("n2")
				w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
				if w.kill("n1"); !c.survives {
					w.kill("n2")
				}
				c.happens(w)
				if got := w.endedByReboot("n1"); got != c.proves {
					t.Errorf("the reboot has ended the incarnation: %v, want %v", got, c.proves)
				}
			})
		})
	}
}

// The first instance is heard after the boot of the cluster, so that boot says nothing about it.
func TestVirtual_CopyOfAMachineThatOutlastedTheCluster(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Virtual: true}, func(t *testing.T, w *world) {
		w.boot("n1").take("r", client.EX)
		for _, s := range w.servers() {
			w.PowerOffServer(s)
		}
		w.StartAll()
		w.AwaitMaster(time.Minute)
		time.Sleep(expiry)
		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		w.kill("n1")
		if w.endedByReboot("n1") {
			t.Error("the copy has ended the incarnation")
		}
		if said := strings.Join(w.status(w.Master()).GetWaitingFor(), "\n"); strings.Contains(said, "or reboot") {
			t.Errorf("status advises a reboot: %s", said)
		}
		w.Power.Set("n1", fencetest.Behaviour{})
		w.awaitState("n1", member.Fenced, 2*time.Minute)
	})
}

// The work behind an orphan may go on in a first instance that has only logged out.
func TestVirtual_CopyReleasesNoOrphans(t *testing.T) {
	for name, c := range map[string]struct{ virtual, powerFailure, released bool }{
		"physical machine": {released: true},
		"virtual machine":  {virtual: true},
		"power failure":    {virtual: true, powerFailure: true, released: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Virtual: c.virtual}, func(t *testing.T, w *world) {
				u := w.boot("n1")
				u.holdIn("vm", client.JoinOptions{}, client.Persistent)
				u.logOut()
				if w.kill("n1"); c.powerFailure {
					w.cutAllPower()
					w.StartAll()
				}
				w.boot("n1")
				if released := w.counts().Locks == 0; released != c.released {
					t.Errorf("released: %v", released)
				}
				w.must(w.ForceExpire("n1"))
				w.Await(time.Minute, "the release by a fence", func() bool { return w.counts().Locks == 0 })
			})
		})
	}
}

// The first login of an incarnation may not have told a virtual machine with a permanent address from a physical one.
func TestVirtual_KindIsLearntFromALaterLogin(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		for _, hardware := range []string{"uuid=1 mac=2", "uuid=1", "uuid=1 kind=virtual mac=2"} {
			w.login("n1", w.Master(), func(r *gulmv1.LoginRequest) { r.Hardware = hardware })
			if n := w.member("n1"); n.IsPhysical() == strings.Contains(hardware, "virtual") {
				t.Errorf("after a login with %q: physical: %v", hardware, n.IsPhysical())
			}
		}
	})
}

func TestReboot_UntrustedMachinesAreFencedWithoutAPause(t *testing.T) {
	for name, opt := range map[string]gulmtest.ClusterOptions{
		"trust_reboot = no": {Settings: `trust_reboot = "no" breaker_nodes = 3`, Nodes: 5},
		"virtual machines":  {Virtual: true, Nodes: 5},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, opt, func(t *testing.T, w *world) {
				for _, n := range w.NodeNames() {
					w.boot(n).take(n, client.EX)
				}
				for i, n := range w.NodeNames() {
					w.Power.Set(n, fencetest.Behaviour{Delay: time.Duration(i) * expiry})
					w.kill(n)
					w.dialOn(n)
				}
				for _, n := range w.NodeNames() {
					w.awaitState(n, member.Fenced, time.Minute)
				}
				if b := w.breaker(); b.Trips != 0 {
					t.Errorf("fencing was paused: %+v", b)
				}
			})
		})
	}
}

// Each machine is needed for the quorum while another is off, and the master cannot fence its own.
func TestReboot_UntrustedLockServersAreFencedInTurn(t *testing.T) {
	opt := gulmtest.ClusterOptions{Combined: true, FenceServers: true, Settings: `trust_reboot = "no"`}
	bubble(t, opt, func(t *testing.T, w *world) {
		w.awaitServers()
		for _, s := range w.servers() {
			w.boot(s, func(c *client.Config) { c.Dialer = w.Dialer(s + "-node") }).take(s, client.EX)
			w.Power.Set(s, fencetest.Behaviour{Delay: 2 * expiry, Late: true})
		}
		w.cutAllPower()
		w.StartAll()
		w.Await(3*time.Minute, "the fences", func() bool {
			for _, s := range w.servers() {
				if w.Server(s) == nil {
					w.StartServer(s)
				}
			}
			return w.Master() != "" && !slices.ContainsFunc(w.servers(), func(s string) bool { return w.member(s).Incarnation < 2 })
		})
		for _, s := range w.servers() {
			if f := w.member(s).Fence; f.State != member.FenceSucceeded || f.Late {
				t.Errorf("the fence of %s was interrupted: %+v", s, f)
			}
		}
		if b := w.breaker(); b.Trips != 0 {
			t.Errorf("fencing was paused: %+v", b)
		}
	})
}

func TestVirtual_WatchdogIsProofOnlyIfDeclared(t *testing.T) {
	isNamed := func(w *world) bool {
		return slices.ContainsFunc(w.Diagnose().Problems(time.Now()), func(p diagnosis.Problem) bool { return p.Kind == diagnosis.KindFenceNoProof })
	}
	for _, agent := range []string{"fence_watchdog", "fence_sbd"} {
		for _, virtual := range []bool{false, true} {
			bubble(t, gulmtest.ClusterOptions{Agent: agent}, func(t *testing.T, w *world) {
				hardware := func(r *gulmv1.LoginRequest) {
					if r.WatchdogMs, r.Hardware = 10_000, "uuid=1 mac=2"; virtual {
						r.Hardware = "uuid=1"
					}
				}
				w.fallSilent("n1", w.Master(), hardware)
				if isNamed(w) != virtual {
					t.Errorf("%s, virtual %v: status names the node: %v", agent, virtual, isNamed(w))
				}
				time.Sleep(5 * expiry)
				if fenced := w.member("n1").State == member.Fenced; fenced == virtual {
					t.Fatalf("%s, virtual %v: fenced: %v", agent, virtual, fenced)
				}

				w.change(func(s ccs.Source) (ccs.Source, error) {
					s.Fence = []byte(strings.Replace(string(s.Fence), "agent =", `never_paused = "yes" agent =`, 1))
					return s, nil
				})
				w.awaitState("n1", member.Fenced, 2*time.Minute)
				if w.fallSilent("n2", w.Master(), hardware); isNamed(w) {
					t.Errorf("%s: status names a declared node", agent)
				}
			})
		}
	}
}
