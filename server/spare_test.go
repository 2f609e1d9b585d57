//go:build e2e

package server_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// TestSpare_ImpairedServerIsNone: the cluster is idle, and the alarm ends with its cause.
func TestSpare_ImpairedServerIsNone(t *testing.T) {
	slow := timing.LatencyLimit(expiry) * 3 / 2
	for kind, impair := range map[diagnosis.Kind]func(*world, string){
		diagnosis.KindDiskSlow:    func(w *world, s string) { w.SetSyncTime(s, slow) },
		diagnosis.KindNetworkSlow: func(w *world, s string) { w.Net.SetRoundTrip(slow, s) },
		diagnosis.KindClientPort:  func(w *world, s string) { w.Net.BlockNewConnections(s) },
	} {
		for i, role := range []string{"master", "standby"} {
			t.Run(string(kind)+" of "+role, func(t *testing.T) {
				bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
					check := func(kind diagnosis.Kind, level diagnosis.Level, spare int) {
						t.Helper()
						time.Sleep(3 * expiry)
						w.checkHeadline(kind, level)
						if n, metric := w.Diagnose().Spare(), w.scrape(w.Master())["gulm_failure_tolerance"]; n != spare || metric != float64(spare) {
							t.Errorf("%d spares, %v in the metric, want %d", n, metric, spare)
						}
					}
					time.Sleep(expiry)
					server := slices.Insert(w.others(w.Master()), 0, w.Master())[i]
					impair(w, server)
					check(kind, diagnosis.Warning, 0)
					w.SetSyncTime(server, 0)
					w.Net.RepairUplinks()
					check("", diagnosis.Well, 1)
				})
			})
		}
	}
}

func TestSpare_OneSlowSyncIsNoAlarm(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		time.Sleep(expiry)
		standby := w.others(w.Master())[0]
		w.SetSyncTime(standby, 2*time.Second)
		time.Sleep(time.Second)
		w.SetSyncTime(standby, 0)
		for range 12 {
			time.Sleep(time.Second)
			w.checkHeadline("", diagnosis.Well)
		}
	})
}

// TestSpare_FailoverBelowTheLimitIsHarmless has all disks and all links just below the limit.
func TestSpare_FailoverBelowTheLimitIsHarmless(t *testing.T) {
	latency := timing.LatencyLimit(expiry) * 95 / 100
	for how, stop := range map[string]func(*world){
		"power loss": func(w *world) { w.PowerOffServer(w.Master()) },
		"crash":      func(w *world) { w.KillServer(w.Master()) },
		"shutdown": func(w *world) {
			if err := w.ShutdownServer(w.t.Context(), w.Master(), false); err != nil {
				w.t.Error(err)
			}
		},
	} {
		for seed := range shorter(10) {
			t.Run(fmt.Sprint(how, " ", seed), func(t *testing.T) {
				seeded(t, uint64(seed), gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
					n1 := w.boot("n1")
					n1.take("r", client.EX)
					w.Net.SetRoundTrip(latency)
					for _, s := range w.servers() {
						w.SetSyncTime(s, latency)
					}
					time.Sleep(2*expiry + time.Duration(seed)*150*time.Millisecond)
					w.checkHeadline("", diagnosis.Well)
					series := w.scrape(w.Master())
					for _, name := range []string{"gulm_disk_latency_seconds", fmt.Sprintf("gulm_network_latency_seconds{peer=%q}", w.others(w.Master())[0])} {
						if v := series[name]; v < 0.9*latency.Seconds() || v > series["gulm_latency_limit_seconds"] {
							t.Errorf("%s = %v", name, v)
						}
					}

					stop(w)
					time.Sleep(2 * expiry)
					if lost := n1.received(client.EventLost); len(lost) > 0 {
						t.Fatalf("the node has lost its locks: %v", lost)
					}
					w.checkNoneExpired()
				})
			})
		}
	}
}

// TestSpare_StandbysDoNotReachEachOther: the master reaches both, but they could elect no successor.
func TestSpare_StandbysDoNotReachEachOther(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		standbys := w.others(w.Master())
		w.Net.Partition(standbys[:1], standbys[1:])
		time.Sleep(40 * time.Second)
		w.checkHeadline(diagnosis.KindClientPort, diagnosis.Warning)
		w.Net.HealAll()
		w.awaitWell()
	})
}

// TestSpare_SlowNodeIsReportedOrSurvives: a node on a slow link raises an alarm, unless it keeps its locks in a failover.
func TestSpare_SlowNodeIsReportedOrSurvives(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		n1.take("r", client.EX)
		w.Net.SetRoundTrip(timing.AckLimit(expiry)*11/10, "n1")
		time.Sleep(2 * expiry)
		w.checkShown(diagnosis.KindNodeSlow, diagnosis.Warning)

		w.Net.SetRoundTrip(timing.AckLimit(expiry)*8/10, "n1")
		w.awaitWell()
		w.PowerOffServer(w.Master())
		time.Sleep(2 * expiry)
		if lost := n1.received(client.EventLost); len(lost) > 0 {
			t.Errorf("the node has lost its locks: %v", lost)
		}
	})
}

// TestSpare_FenceOfAServerWaitsForTheDisksOfTheOthers: the third server answers, but its writes have just begun to hang.
func TestSpare_FenceOfAServerWaitsForTheDisksOfTheOthers(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Combined: true, FenceServers: true}, func(t *testing.T, w *world) {
		const syncTime = 8 * time.Second
		failed, third := w.others(w.Master())[0], w.others(w.Master())[1]
		w.boot(failed).take("r", client.EX)
		time.Sleep(expiry)
		w.SetSyncTime(third, syncTime)
		if err := w.ForceExpire(failed); err != nil {
			t.Fatal(err)
		}
		time.Sleep(syncTime - time.Second)
		if len(w.member(failed).Fence.Attempts) > 0 {
			t.Fatalf("the agent for %s has started although no other standby has stored its expiry", failed)
		}
		w.SetSyncTime(third, 0)
		w.awaitState(failed, member.Fenced, 5*time.Second)
	})
}

// TestSpare_FenceThatWaitsForAServerBlamesNoDevice: the third server answers, but is minutes behind with its log.
func TestSpare_FenceThatWaitsForAServerBlamesNoDevice(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Combined: true, FenceServers: true}, func(t *testing.T, w *world) {
		failed, third := w.others(w.Master())[0], w.others(w.Master())[1]
		u := w.boot(failed)
		time.Sleep(expiry)
		w.SetSyncTime(third, 9*time.Second)
		for i := range 3000 {
			u.take(fmt.Sprint("r", i), client.EX)
		}
		if err := w.ForceExpire(failed); err != nil {
			t.Fatal(err)
		}
		w.Await(time.Minute, "the second round", func() bool { return w.member(failed).Fence.Rounds >= 2 })
		w.checkHeadline(diagnosis.KindFenceNeedsServer, diagnosis.Stopped)
		w.SetSyncTime(third, 0)
		w.awaitState(failed, member.Fenced, time.Minute)
	})
}
