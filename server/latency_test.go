//go:build e2e

package server_test

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
)

// slowLinks are the machines whose links get a delay; none stands for all.
var slowLinks = map[string]func(w *world) []string{
	"master":  func(w *world) []string { return []string{w.Master()} },
	"standby": func(w *world) []string { return w.others(w.Master())[:1] },
	"all":     func(*world) []string { return nil },
}

func TestSlowLink_EndsNoTerm(t *testing.T) {
	for name, machines := range slowLinks {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{FenceServers: true}, func(t *testing.T, w *world) {
				time.Sleep(expiry)
				admin := w.admin(w.Master())
				if n := w.electionsDuring(func() {
					w.Net.SetRoundTrip(expiry/6, machines(w)...)
					if _, err := admin.PauseFencing(t.Context(), &gulmv1.PauseFencingRequest{Operator: "bob", Reason: "a commit"}); err != nil {
						t.Error(err)
					}
					time.Sleep(3 * expiry)
				}); n != 0 {
					t.Errorf("%d elections", n)
				}
				if deaf := w.deafServers(); len(deaf) > 0 {
					t.Errorf("the status blames the client ports of %q", deaf)
				}
				w.checkNoneExpired()
			})
		})
	}
}

func TestSlowServers_ElectAMaster(t *testing.T) {
	for _, c := range []struct{ roundTrip, sync time.Duration }{
		{roundTrip: 100 * time.Millisecond},
		{roundTrip: 400 * time.Millisecond},
		{roundTrip: expiry / 6},
		{sync: 100 * time.Millisecond},
		{sync: 400 * time.Millisecond},
		{sync: 1500 * time.Millisecond},
	} {
		for how, end := range map[string]func(w *world, master string){
			"crash":      func(w *world, m string) { w.KillServer(m) },
			"power loss": func(w *world, m string) { w.PowerOffServer(m) },
			"shutdown":   func(w *world, m string) { _ = w.ShutdownServer(w.t.Context(), m, true) },
		} {
			t.Run(fmt.Sprintf("%v/%v/%s", c.roundTrip, c.sync, how), func(t *testing.T) {
				bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
					w.Net.SetRoundTrip(c.roundTrip)
					for _, s := range w.servers() {
						w.SetSyncTime(s, c.sync)
					}
					time.Sleep(2 * expiry)
					end(w, w.Master())
					w.AwaitMaster(time.Second + 18*c.roundTrip + 12*c.sync)
					if n := w.electionsDuring(func() {}); n != 0 {
						t.Errorf("%d further elections", n)
					}
				})
			})
		}
	}
}

// The slow standby lags, so only the other one can win. It must wait for a vote that takes longer than its own.
func TestSlowStandby_VoteIsAwaited(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, master := w.lockHolder("n1"), w.Master()
		w.SetSyncTime(w.others(master)[0], 300*time.Millisecond)
		time.Sleep(expiry)
		for i := range 5 {
			n1.take(fmt.Sprint(i), client.EX)
		}
		if n := w.electionsDuring(func() { w.KillServer(master) }); n != 1 {
			t.Errorf("%d elections", n)
		}
		n1.checkServed()
	})
}

func TestSlowStandby_OfFiveDelaysNoFailover(t *testing.T) {
	for name, fault := range map[string]func(w *world, master string){
		"deaf":   func(w *world, m string) { w.deafen(m, clientPort) },
		"silent": func(w *world, m string) { w.Net.Partition([]string{m}, append(w.others(m), "n1")) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: 5}, func(t *testing.T, w *world) {
				n1, master := w.lockHolder("n1"), w.Master()
				w.Net.SetRoundTrip(expiry/6, w.others(master)[0])
				time.Sleep(4 * expiry)
				fault(w, master)
				time.Sleep(2 * expiry)
				n1.checkServed()
			})
		})
	}
}

// A master that outlasted the outage would count it as the silence of the node, whose link returns a little later.
func TestSlowStandby_OutageStillEndsTheTerm(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.lockHolder("n1")
		w.Net.SetRoundTrip(expiry/6, w.others(w.Master())[0])
		time.Sleep(2*expiry + 400*time.Millisecond)
		for _, s := range w.servers() {
			w.Net.Partition([]string{s}, append(w.others(s), "n1"))
		}
		time.Sleep(expiry * 4 / 5)
		for _, s := range w.servers() {
			for _, other := range w.others(s) {
				w.Net.Heal(s, other)
			}
		}
		time.Sleep(700 * time.Millisecond)
		w.Net.HealAll()
		time.Sleep(2 * expiry)
		w.checkNoneExpired()
	})
}

// The first probes time out, and the node turns to the standbys. Neither shows that the master is unreachable.
func TestSlowLink_VoidsProbesThatWereTooShort(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, master := w.lockHolder("n1"), w.Master()
		w.Net.SetRoundTrip(expiry/6, master)
		time.Sleep(expiry + time.Second)
		for range 20 {
			for _, s := range w.others(master) {
				if reply, err := w.core(s).Locate(t.Context(), &gulmv1.LocateRequest{}); err != nil || reply.GetCannotForward() {
					t.Fatalf("%s answers %v, %v", s, reply, err)
				}
			}
			time.Sleep(time.Second / 2)
		}
		n1.checkServed()
	})
}

// A handover costs a node on a slow link its locks, so it needs both harm and a server that cures it.
func TestSlowLink_MasterHandsOverOnlyIfThatHelps(t *testing.T) {
	for name, c := range map[string]struct {
		servers   int
		fault     func(w *world, master string, delay time.Duration)
		elections uint64
	}{
		"master":              {3, func(w *world, m string, d time.Duration) { w.Net.SetRoundTrip(d, m) }, 1},
		"master and one more": {5, func(w *world, m string, d time.Duration) { w.Net.SetRoundTrip(d, m, w.others(m)[0]) }, 1},
		"all links":           {3, func(w *world, _ string, d time.Duration) { w.Net.SetRoundTrip(d) }, 0},
		"a standby":           {3, func(w *world, m string, d time.Duration) { w.Net.SetRoundTrip(d, w.others(m)[0], "n2") }, 0},
		"no fast majority":    {3, func(w *world, m string, d time.Duration) { w.Net.SetRoundTrip(d, m, w.others(m)[0]) }, 0},
		"nodes are near it": {3, func(w *world, m string, d time.Duration) {
			for _, s := range w.others(m) {
				w.Net.SetDelay(m, s, d/2, 0)
				w.Net.SetDelay(s, m, d/2, 0)
			}
		}, 0},
		"a node and the disks of the standbys": {3, func(w *world, m string, d time.Duration) {
			w.Net.SetRoundTrip(d*8/5, "n2")
			for _, s := range w.others(m) {
				w.SetSyncTime(s, expiry/4)
			}
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: c.servers}, func(t *testing.T, w *world) {
				w.lockHolder("n1")
				w.lockHolder("n2")
				master := w.Master()
				if n := w.electionsDuring(func() {
					c.fault(w, master, expiry/6) // the standbys would take a larger step for the loss of the master
					time.Sleep(expiry)
					c.fault(w, master, expiry*28/100)
					time.Sleep(8 * expiry)
				}); n != c.elections {
					t.Errorf("%d elections, want %d", n, c.elections)
				}
				if stays := w.Master() == master; stays != (c.elections == 0) {
					t.Errorf("the master was %s, and is %s", master, w.Master())
				}
			})
		})
	}
}

// The nodes on the master's side of a slow link have one expiry time to connect to its successor.
func TestSlowLink_HandoverFencesNoNodeNearTheMaster(t *testing.T) {
	for _, rate := range []time.Duration{time.Second, 2 * time.Second} {
		t.Run(fmt.Sprintf("heartbeat %v", rate), func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{HeartbeatRate: rate}, func(t *testing.T, w *world) {
				w.lockHolder("n1")
				w.lockHolder("n2")
				master, expiry := w.Master(), w.Config.Expiry()
				if n := w.electionsDuring(func() {
					for percent := 4; percent <= 28; percent += 6 {
						delay := expiry * time.Duration(percent) / 100 / 2
						for _, near := range []string{master, "n1"} {
							for _, far := range append(w.others(master), "n2") {
								w.Net.SetDelay(near, far, delay, 0)
								w.Net.SetDelay(far, near, delay, 0)
							}
						}
						time.Sleep(expiry / 2)
					}
					time.Sleep(time.Minute)
				}); n != 1 {
					t.Errorf("%d elections, want 1", n)
				}
				w.checkNoneExpired()
			})
		})
	}
}
