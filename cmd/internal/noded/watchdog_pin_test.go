//go:build e2e

package noded

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// pinTime is enough for the master to set or drop a pin, and to notice that a lock server is missing.
const pinTime = 8 * time.Second

// serverFence matches the fence method of a lock server, whose machine feeds no watchdog.
var serverFence = regexp.MustCompile(`fence \{ \w+ \{ \w+ \{ nodename = "lk\d" \} \} \}`)

// withPins runs a test with three lock servers, and two nodes whose watchdogs are pinned.
func withPins(t *testing.T, test func(*guard)) {
	t.Helper()
	asWitnesses := func(text []byte) []byte { return serverFence.ReplaceAll(text, nil) }
	withWatchdogs(t, gulmtest.ClusterOptions{Servers: 3, Rewrite: asWitnesses}, func(g *guard) {
		g.restart(func(s *Settings) { s.WatchdogFeedIdle = false })
		g.machine("n2").killDaemon()
		time.Sleep(pinTime)
		g.wantPin(true)
		test(g)
	})
}

// wantPin checks whether n1 has a pin that counts, or none at all.
func (g *guard) wantPin(want bool) {
	g.t.Helper()
	if n, _ := g.known(); n.Pin.IsSet() != want || n.Pin.Counts != want {
		g.t.Fatalf("n1 has the pin %+v, want one: %v", n.Pin, want)
	}
}

func (g *guard) standbys() []string {
	master := g.cluster.AwaitMaster(time.Minute)
	return slices.DeleteFunc(slices.Clone(g.cluster.Config.Lock.Servers), func(name string) bool { return name == master })
}

// killStandby returns the lock server that it has killed, once the master misses it.
func (g *guard) killStandby() string {
	standby := g.standbys()[0]
	g.cluster.KillServer(standby)
	time.Sleep(pinTime)
	return standby
}

// loseEntries is gulmtest.Cluster.LoseEntries with a master that stays off. n1 is cut off from then on.
func (g *guard) loseEntries(f func()) {
	master, standbys := g.cluster.AwaitMaster(time.Minute), g.standbys()
	disk := g.cluster.CopyDisk(standbys[0])
	g.cluster.Net.Partition(standbys[1:], []string{master, standbys[0]})
	time.Sleep(pinTime)
	f()
	g.cluster.PowerOffServer(master)
	g.cluster.PowerOffServer(standbys[1])
	g.cluster.ForgetSince(standbys[0], disk)
	g.cluster.StartServer(standbys[1])
	g.cluster.Net.HealAll()
	g.cutOff("n1")
	g.cluster.Server(g.cluster.AwaitMaster(time.Minute)).View(func(s *servertest.State) {
		if !s.Doubt().Open() {
			g.t.Fatal("no log loss is reported")
		}
	})
}

func (g *guard) reboot(name string) {
	g.t.Helper()
	g.machine(name).boot.Node().Kill()
	time.Sleep(time.Second)
	if !g.work.Boot(name) {
		g.t.Fatalf("%s does not boot", name)
	}
	time.Sleep(pinTime)
}

// wantGrants checks that the lock of n1 moves without an operator. n2 is booted first, since the outage may have reset it.
func (g *guard) wantGrants() {
	g.t.Helper()
	g.reboot("n2")
	time.Sleep(time.Minute)
	if !g.isGranted("backup", 2*time.Minute) {
		reply, _ := g.cluster.Status(g.cluster.AwaitMaster(time.Minute))
		g.t.Errorf("grants do not resume: %q", reply.GetWaitingFor())
	}
}

// stopForGood stops the node daemon of n1, and starts no other.
func (g *guard) stopForGood() {
	g.machine("n1").keptDown.Add(1)
	g.machine("n1").stopDaemon()
	time.Sleep(2 * time.Second)
}

// logOut is stopForGood for a machine without other processes.
func (g *guard) logOut() {
	g.t.Helper()
	g.stopForGood()
	if n, _ := g.known(); n.State != servertest.MemberLoggedOut {
		g.t.Fatalf("n1 is %v", n.State)
	}
}

// joinDirectly lets a process of n1 without a watchdog log in and join.
func (g *guard) joinDirectly() error {
	g.t.Helper()
	n, err := g.machine("n1").boot.Dial(g.t.Context())
	if err != nil {
		g.t.Fatal(err)
	}
	_, err = n.Join(g.t.Context(), "jobs", client.JoinOptions{})
	return err
}

// wantWaitText checks that the status has a wait of a kind for n1 with this text.
func (g *guard) wantWaitText(kind diagnosis.Kind, text string) {
	g.t.Helper()
	reply, err := g.cluster.Status(g.cluster.AwaitMaster(time.Minute))
	if !slices.ContainsFunc(reply.GetWaits(), func(w *gulmv1.Wait) bool {
		return w.GetKind() == string(kind) && w.GetNode() == "n1" && strings.Contains(w.GetText(), text)
	}) {
		g.t.Errorf("no %s with %q among %v: %v", kind, text, reply.GetWaits(), err)
	}
}

func TestPin_GrantsResumeWithoutAMachineThatStaysAway(t *testing.T) {
	for name, lost := range map[string]func(*guard){
		"a grant": func(g *guard) { g.hold(client.ReleaseLocks); g.write(g.machine("n1"), 1) },
		"a pause": func(g *guard) {
			g.hold(client.ReleaseLocks)
			g.write(g.machine("n1"), 1)
			g.operate(g.cluster.PauseFencing)
		},
		"a logout": (*guard).logOut,
		"a logout and a login without a watchdog": func(g *guard) {
			g.logOut()
			if err := g.joinDirectly(); !errors.Is(err, gulmerr.ErrWatchdogPinned) {
				g.t.Errorf("join: %v", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPins(t, func(g *guard) {
				g.loseEntries(func() { lost(g) })
				g.wantGrants()
				if proofs, refusals := g.fences(); proofs == 0 || refusals > 0 {
					t.Errorf("%d fences by watchdog, %d refused", proofs, refusals)
				}
			})
		})
	}
}

func TestPin_CountsForALostLogin(t *testing.T) {
	withPins(t, func(g *guard) {
		g.logOut()
		g.loseEntries(func() {
			g.reboot("n1")
			g.hold(client.ReleaseLocks)
			g.write(g.machine("n1"), 1)
		})
		g.wantGrants()
		g.wantReset("n1", true)
	})
}

// The machine was not reset, since it had logged out. So its boot ID shows no false fence.
func TestPin_MachineThatHadLoggedOutNeedsNoReboot(t *testing.T) {
	withPins(t, func(g *guard) {
		g.logOut()
		g.loseEntries(func() {})
		g.wantGrants()
		g.wantReset("n1", false)
		g.cluster.Net.HealAll()
		if _, err := g.machine("n1").boot.Dial(g.t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestPin_UnpinnedWatchdogIsNoProof(t *testing.T) {
	withPins(t, func(g *guard) {
		g.loner()
		time.Sleep(pinTime)
		g.wantPin(false)
		g.loseEntries(g.stopForGood)
		time.Sleep(3 * time.Minute)
		g.wantReset("n1", false)
		if n, _ := g.known(); n.State != servertest.MemberExpired {
			t.Errorf("n1 is %v", n.State)
		}
	})
}

// A pin would only cost: a watchdog that proves nothing, a single server, and an even number of them.
func TestPin_NoneWhereItCannotHelp(t *testing.T) {
	for _, opt := range []gulmtest.ClusterOptions{{Servers: 3, Virtual: true}, {Servers: 1}, {Servers: 4}} {
		withHolder(t, opt, func(g *guard) {
			time.Sleep(pinTime)
			g.wantPin(false)
		})
	}
}

func TestPin_PauseWaitsForEveryServer(t *testing.T) {
	withPins(t, func(g *guard) {
		standby := g.killStandby()
		g.operate(g.cluster.PauseFencing)
		g.wantWaitText(diagnosis.KindWatchdogArmed, "start or remove "+standby)
		g.wantPin(true)
		g.cluster.StartServer(standby)
		time.Sleep(pastReset)
		g.wantWaits(diagnosis.KindWatchdogArmed, "")
		g.wantPin(false)
		g.operate(g.cluster.ResumeFencing)
		time.Sleep(pinTime)
		g.wantPin(true)
	})
}

func TestPin_LoginWithoutAWatchdogWaitsForEveryServer(t *testing.T) {
	withPins(t, func(g *guard) {
		g.logOut()
		standby := g.killStandby()
		if err := g.joinDirectly(); !errors.Is(err, gulmerr.ErrWatchdogPinned) {
			t.Errorf("join: %v", err)
		}
		g.wantWaitText(diagnosis.KindWatchdogPinned, "start or remove "+standby)
		g.cluster.StartServer(standby)
		time.Sleep(pinTime)
		g.wantWaits(diagnosis.KindWatchdogPinned, "")
		if err := g.joinDirectly(); err != nil {
			t.Error(err)
		}
	})
}

func TestPin_LoginWithoutAWatchdogJoinsAtOnce(t *testing.T) {
	withPins(t, func(g *guard) {
		g.logOut()
		if err := g.joinDirectly(); err != nil {
			t.Error(err)
		}
		g.wantPin(false)
	})
}

func TestPin_RestartWithALongerTimeout(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*guard)
		want   int64
	}{
		"all servers":           {func(*guard) {}, 120_000},
		"one missing":           {func(g *guard) { g.killStandby() }, 20_000},
		"one missing since now": {func(g *guard) { g.cluster.KillServer(g.standbys()[0]) }, 20_000},
	} {
		t.Run(name, func(t *testing.T) {
			withPins(t, func(g *guard) {
				defer g.hold(client.ReleaseLocks).exit()
				c.before(g)
				g.restart(func(s *Settings) { s.WatchdogFeedIdle, s.WatchdogTimeout = false, time.Minute })
				if n, w := g.known(); w.Timeout != c.want || n.State != servertest.MemberLoggedIn || n.Incarnation != 1 {
					t.Errorf("n1 is %v, and the servers know %+v", n.State, w)
				}
				if c.want == 20_000 { // the simulated device has only that timeout
					time.Sleep(pastReset)
					g.wantReset("n1", false)
				}
			})
		})
	}
}

func TestPin_OrdinaryRebootNeedsNoMissingServer(t *testing.T) {
	withPins(t, func(g *guard) {
		g.killStandby()
		g.logOut()
		g.reboot("n1")
		g.hold(client.ReleaseLocks).exit()
		g.wantPin(true)
	})
}

func TestPin_StopIsRefusedWhileLocksNeedTheWatchdog(t *testing.T) {
	withPins(t, func(g *guard) {
		standby := g.killStandby()
		g.loner()
		g.stopForGood()
		time.Sleep(pastReset)
		g.wantReset("n1", false)
		if _, w := g.known(); w.Timeout == 0 {
			t.Error("the node daemon has logged out")
		}
		g.cluster.StartServer(standby)
		time.Sleep(pinTime)
		g.stopForGood()
		time.Sleep(pastReset)
		g.wantReset("n1", false)
		if _, w := g.known(); w.Timeout != 0 {
			t.Error("the node daemon has not logged out")
		}
	})
}

func TestPin_ShutdownLeavesTheWatchdogArmedInsteadOfAFence(t *testing.T) {
	withPins(t, func(g *guard) {
		g.killStandby()
		g.hold(client.KeepLocks).exit()
		m := g.machine("n1")
		close(m.shutdown)
		time.Sleep(2 * time.Minute)
		if n, _ := g.known(); n.State != servertest.MemberLoggedOut || n.Fence.State != servertest.MemberFenceNone {
			t.Errorf("n1 is %v, with the fence %+v", n.State, n.Fence)
		}
		if locked(&m.dog.mu, func() bool { return m.dog.fedAt.IsZero() }) {
			t.Error("the watchdog is disarmed")
		}
	})
}

func TestPin_LongerExpiryTimeNeedsEveryServer(t *testing.T) {
	withPins(t, func(g *guard) {
		raise := func() error {
			return gulmerr.FromStatus(g.cluster.ApplyConfiguration(func(files *gulmv1.ConfigurationFiles) {
				files.Cluster = regexp.MustCompile(`allowed_misses = \d+`).ReplaceAllString(files.GetCluster(), "allowed_misses = 9")
			}))
		}
		standby := g.killStandby()
		if err := raise(); !errors.Is(err, gulmerr.ErrWatchdogPinned) || !strings.Contains(err.Error(), "start or remove "+standby) {
			t.Errorf("with a missing server: %v", err)
		}
		g.cluster.StartServer(standby)
		time.Sleep(pinTime)
		g.operate(raise)
		time.Sleep(pastReset)
		g.wantPin(true)
		if n, w := g.known(); w.Expiry != 20_000 || n.Pin.Expiry != w.Expiry {
			t.Errorf("the servers know %+v, and the pin %+v", w, n.Pin)
		}
	})
}

// A direct login plans no watchdog, and then reports one.
func TestPin_NoneForAProcessThatCannotHandleIt(t *testing.T) {
	withPins(t, func(g *guard) {
		g.logOut()
		path := g.machine("n1").dog.plug(&Settings{}).Watchdog
		if _, err := g.machine("n1").boot.Dial(g.t.Context(), func(cfg *client.Config) { client.Internal().Daemon(cfg).Watchdog.Path = path }); err != nil {
			g.t.Fatal(err)
		}
		g.wantPin(false)
		time.Sleep(2 * pinTime)
		g.wantPin(false)
		if _, w := g.known(); w.Timeout == 0 {
			t.Error("the servers know no watchdog")
		}
	})
}

func TestPin_OutlastsAPauseWhileItsNodeIsAway(t *testing.T) {
	withPins(t, func(g *guard) {
		g.logOut()
		g.operate(g.cluster.PauseFencing)
		time.Sleep(pinTime)
		g.wantPin(true)
	})
}

func TestPin_RemovalOfANodeNeedsEveryServer(t *testing.T) {
	withPins(t, func(g *guard) {
		remove := func() error {
			return g.cluster.ApplyConfiguration(func(files *gulmv1.ConfigurationFiles) {
				files.Nodes = regexp.MustCompile(`\bn1\b`).ReplaceAllString(files.GetNodes(), "n3")
			})
		}
		g.logOut()
		standby := g.killStandby()
		if err := remove(); err == nil || !strings.Contains(err.Error(), "first start "+standby) {
			t.Errorf("with a missing server: %v", err)
		}
		g.wantPin(true)
		g.cluster.StartServer(standby)
		time.Sleep(pinTime)
		g.operate(remove)
		g.wantPin(false)
	})
}
