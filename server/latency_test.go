package server_test

import (
	"fmt"
	"testing"
	"time"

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
