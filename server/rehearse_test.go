//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
)

func (w *world) hasNotice(text string) bool {
	return slices.ContainsFunc(w.Diagnose().Notices(), func(n diagnosis.Notice) bool { return strings.Contains(n.Text, text) })
}

// TestRehearsal_serverWithoutRoute: the verdict is the same whether or not the master is among those without a route.
func TestRehearsal_serverWithoutRoute(t *testing.T) {
	for name, test := range map[string]struct {
		without      []int // 0 is the master
		fenceServers bool
		want         diagnosis.Kind
	}{
		"master":                  {without: []int{0}},
		"standby":                 {without: []int{1}},
		"master and standby":      {without: []int{0, 1}, want: diagnosis.KindFenceNotRedundant},
		"standbys":                {without: []int{1, 2}, want: diagnosis.KindFenceNotRedundant},
		"all":                     {without: []int{0, 1, 2}, want: diagnosis.KindFenceDevice},
		"master, fenced servers":  {without: []int{0}, fenceServers: true, want: diagnosis.KindFenceNotRedundant},
		"standby, fenced servers": {without: []int{1}, fenceServers: true, want: diagnosis.KindFenceNotRedundant},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{FenceServers: test.fenceServers}, func(t *testing.T, w *world) {
				servers := append([]string{w.Master()}, w.others(w.Master())...)
				for _, i := range test.without {
					w.SetFenceRoute(servers[i], false)
				}
				w.boot("n1")
				time.Sleep(firstRehearse + expiry)
				if p := w.headline(); p.Kind != test.want {
					t.Errorf("status says %q", p.Title)
				}
				if w.trusted("n1") != (len(test.without) < len(servers)) {
					t.Errorf("ledger has %+v", w.member("n1").Ledger.Outlets)
				}
				reply, err := w.admin(w.Master()).RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{})
				alarm := slices.ContainsFunc(reply.GetOutlets(), func(x *gulmv1.FenceRehearsal) bool { return x.GetAlarm() != "" })
				if err != nil || alarm != (test.want != "") {
					t.Errorf("rehearsal: %v, %v", reply, err)
				}

				series := w.scrape(w.Master())
				for i, s := range servers {
					cut, named := slices.Contains(test.without, i), w.hasNotice(s+" cannot reach fence device switch")
					v, ok := series[fmt.Sprintf(`gulm_fence_device_reachable{device="switch",server=%q}`, s)]
					if named != cut || !ok || (v == 0) != cut {
						t.Errorf("%s: named %v, metric %v %v", s, named, v, ok)
					}
					w.SetFenceRoute(s, true)
				}
				if _, err := w.admin(w.Master()).RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{}); err != nil || w.hasNotice("fence device") {
					t.Errorf("after the repair: %v, %v", w.Diagnose().Notices(), err)
				}
				w.checkHeadline("", diagnosis.Well)
			})
		})
	}
}

func TestRehearsal_coversNodesThatAreNotLoggedIn(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1")
		for _, reachable := range []bool{true, false} {
			for _, s := range append(w.others(w.Master()), w.Master()) {
				w.SetFenceRoute(s, reachable)
			}
			reply, err := w.admin(w.Master()).RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{})
			at := slices.IndexFunc(reply.GetOutlets(), func(x *gulmv1.FenceRehearsal) bool { return x.GetNode() == "n2" })
			if err != nil || at < 0 || (reply.GetOutlets()[at].GetAlarm() == "") != reachable {
				t.Errorf("device reachable: %v; rehearsal: %v, %v", reachable, reply, err)
			}
		}
	})
}

func TestRehearsal_absentServerIsAskedWhenItReturns(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		standby := w.others(w.Master())[0]
		is := func(state string) func() bool {
			return func() bool {
				time.Sleep(time.Second)
				devices := w.Diagnose().Reported(standby).GetFenceDevices()
				return len(devices) == 1 && devices[0].GetState() == state
			}
		}
		w.KillServer(standby)
		w.boot("n1")
		w.Await(2*firstRehearse, "an unknown state", is(diagnosis.DeviceUnknown))
		w.StartServer(standby)
		w.Await(2*firstRehearse, "its rehearsal", is(diagnosis.DeviceReachable))
	})
}

// busySwitch answers only a rehearsal that may ping sbd. Any other keeps a session until shortly after it is cancelled.
type busySwitch struct {
	fencetest.Switch
	queue    fence.Runner
	sessions atomic.Int32
}

func (s *busySwitch) Reserve(ctx context.Context, plan fence.Plan, step fence.Step, use func(context.Context)) error {
	return s.queue.Reserve(ctx, plan, step, use)
}

func (s *busySwitch) Rehearse(ctx context.Context, plan fence.Plan, seen func(fence.Sighting)) error {
	if plan.LoggedIn {
		return s.Switch.Rehearse(ctx, plan, seen)
	}
	s.sessions.Add(1)
	defer s.sessions.Add(-1)
	timing.Sleep(ctx, time.Hour)
	time.Sleep(10 * time.Millisecond)
	return ctx.Err()
}

// TestRehearsal_standbyLeavesTheDevice: one standby at a time has a session, and gives it up for a fence or when it loses the master.
func TestRehearsal_standbyLeavesTheDevice(t *testing.T) {
	device := &busySwitch{}
	bubble(t, gulmtest.ClusterOptions{Fencer: device}, func(t *testing.T, w *world) {
		want := func(when string, sessions int32) {
			if n := device.sessions.Load(); n != sessions {
				t.Errorf("%s: %d sessions, want %d", when, n, sessions)
			}
		}
		w.boot("n1")
		w.boot("n2")
		time.Sleep(firstRehearse + expiry)
		want("at first", 1)
		if !w.trusted("n1") || !w.trusted("n2") {
			t.Error("the ledger waits for a standby")
		}

		plan, _ := w.Config.FencePlan("n1")
		plan.Urgent = true
		began := time.Now()
		err := device.Reserve(t.Context(), plan, plan.Methods[0].Steps[0], func(context.Context) { want("for a fence", 0) })
		if took := time.Since(began); err != nil || took > 50*time.Millisecond {
			t.Errorf("the device was free after %v: %v", took, err)
		}
		time.Sleep(2 * time.Second)
		want("after the fence", 1)

		w.PowerOffServer(w.Master())
		time.Sleep(expiry / 2)
		want("without that master", 0)
	})
}

// twoSwitches reports on to the master. Until the repair it reports off to the standbys, after a few seconds.
type twoSwitches struct {
	fencetest.Switch
	repaired atomic.Bool
}

func (s *twoSwitches) Rehearse(ctx context.Context, plan fence.Plan, seen func(fence.Sighting)) error {
	return s.Switch.Rehearse(ctx, plan, func(x fence.Sighting) {
		if !plan.LoggedIn && !s.repaired.Load() {
			timing.Sleep(ctx, 2*time.Second)
			x.Power = fence.PowerOff
		}
		seen(x)
	})
}

// TestRehearsal_addressLeadsToAnotherDevice: as master, such a standby would take the off of a trusted outlet for a proof.
func TestRehearsal_addressLeadsToAnotherDevice(t *testing.T) {
	device := &twoSwitches{}
	bubble(t, gulmtest.ClusterOptions{Fencer: device}, func(t *testing.T, w *world) {
		w.boot("n1")
		time.Sleep(2 * firstRehearse)
		if w.trusted("n1") {
			t.Fatal("the outlet is trusted")
		}
		w.checkHeadline(diagnosis.KindFenceDevice, diagnosis.Warning)

		admin, alarm := w.admin(w.Master()), make(chan string, 1)
		go func() {
			reply, err := admin.RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{})
			alarm <- fmt.Sprint(reply, err)
		}()
		for ; len(alarm) == 0; time.Sleep(time.Second / 2) {
			if w.trusted("n1") {
				t.Error("the outlet is trusted before the standbys have answered again")
			}
		}
		if text := <-alarm; !strings.Contains(text, "reports off to lock server "+w.others(w.Master())[0]) {
			t.Errorf("the alarm names no server: %s", text)
		}

		device.repaired.Store(true)
		if _, err := admin.RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{}); err != nil || !w.trusted("n1") {
			t.Errorf("after the repair: %v, %+v", err, w.member("n1").Ledger.Outlets)
		}
	})
}

func TestRehearsal_returningServerIsToldOff(t *testing.T) {
	device := &twoSwitches{}
	device.repaired.Store(true)
	bubble(t, gulmtest.ClusterOptions{Fencer: device}, func(t *testing.T, w *world) {
		standby := w.others(w.Master())[0]
		w.KillServer(standby)
		w.boot("n1")
		w.Await(2*firstRehearse, "trust", func() bool { return w.trusted("n1") })
		time.Sleep(time.Second)
		device.repaired.Store(false)
		w.StartServer(standby)
		w.Await(4*firstRehearse, "the end of trust", func() bool { return !w.trusted("n1") })
	})
}

func TestRehearsal_unseenOutletIsAskedAtOnce(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		w.boot("n1")
		time.Sleep(100 * time.Millisecond)
		if !w.trusted("n1") {
			t.Error("the outlet is not trusted after the login")
		}
		time.Sleep(time.Minute)
		w.configure(`port = "n1"`, `port = "moved"`)
		time.Sleep(2 * time.Second)
		if !w.trusted("n1") {
			t.Error("the outlet is not trusted after its change")
		}
		asked := w.Power.Asked("n1")
		w.configure(`port = "n2"`, `port = "other"`)
		time.Sleep(2 * time.Second)
		if more := w.Power.Asked("n1") - asked; more > 0 {
			t.Errorf("a trusted outlet was asked %d times", more)
		}
	})
}

func TestRehearsal_unseenOutletIsAskedUntilItAnswers(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
		w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone})
		w.boot("n1")
		time.Sleep(3 * time.Minute)
		if n := w.Power.Asked("n1"); n > 4 || w.trusted("n1") {
			t.Errorf("asked %d times, ledger %+v", n, w.member("n1").Ledger.Outlets)
		}
		w.Power.Set("n1", fencetest.Behaviour{})
		w.Await(time.Minute, "trust", func() bool { return w.trusted("n1") })
	})
}

func TestRehearsal_lateReportOfABootIsNoAlarm(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
		w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerOff})
		w.boot("n1")
		time.Sleep(firstRehearse / 2)
		if o := w.member("n1").Ledger.Outlets; len(o) > 0 {
			t.Errorf("ledger has %+v", o)
		}
		w.Power.Set("n1", fencetest.Behaviour{})
		time.Sleep(firstRehearse)
		if !w.trusted("n1") || len(w.logs.find("fence device test alarm")) > 0 {
			t.Error("the outlet is not trusted, or has raised an alarm")
		}
	})
}
