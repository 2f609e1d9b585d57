//go:build e2e

package dlm

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/machine"
)

// TestController_AbandonedRecovery: a kernel runs out of memory in two recoveries in a row, also after its status has said that it is
// done, and also just before its daemon restarts. A recovery that succeeds is not repeated.
func TestController_AbandonedRecovery(t *testing.T) {
	for i, at := range stages[3:] {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(i, restarts), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, 3)
					w.startAll()
					for n := 1; n <= 3; n++ {
						w.machines[n].mount("data")
					}
					w.checkMembers("data", 1, 2, 3)
					m, before := w.machines[1], uint64(0)
					m.change(func() { m.abandons, before = []stage{at, at}, w.groups["dlm:data"].view.Number })
					w.machines[3].umount("data")
					if time.Sleep(500 * time.Millisecond); restarts {
						m.daemon.Close()
						m.start()
					}
					time.Sleep(time.Minute)
					w.checkMembers("data", 1, 2)
					m.change(func() {
						if views := w.groups["dlm:data"].view.Number - before; views != 3 {
							t.Errorf("%d recoveries, want two that fail and one that succeeds", views)
						}
					})
				})
			})
		}
	}
}

func TestOutcomeInLog(t *testing.T) {
	for line, want := range map[string]outcome{
		"dlm: data: do_ls_recovery 3 error -105":                   abandoned,
		"dlm: data: do_ls_recovery 3 interrupted":                  noRecovery,
		"dlm: data: dlm_recover 3 error -4":                        noRecovery,
		"dlm: data: dlm_recover 3 generation 2 done: 0 ms":         noRecovery,
		"dlm: data: dlm_recover_members 2 nodes":                   underWay,
		"dlm: data: with a long name: do_ls_recovery 3 error -105": underWay,
	} {
		if got := recoveryInLog([]string{"dlm: data: do_ls_recovery 1 error -12", "dlm: data: dlm_recover 3", line}, "data").outcome; got != want {
			t.Errorf("%q: outcome %d, want %d", line, got, want)
		}
	}
	if got := recoveryInLog([]string{"dlm: a/b: do_ls_recovery 1 error -12"}, "a!b").outcome; got != abandoned {
		t.Errorf("name with a slash: outcome %d", got)
	}
}

// TestCentral_RestartIsInterrupted: while a kernel restarts alone, the servers repeat their view after a reconnect, and the kernel's
// connection is lost. The first changes nothing. After the second it stops again, and has yet another master.
func TestCentral_RestartIsInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := slog.New(slog.DiscardHandler)
		master := central.New(central.Config{Dir: t.TempDir(), Log: log, Listen: func(int) (net.Listener, error) { return nil, net.ErrClosed }})
		defer master.Close()
		must := func(err error) {
			if t.Helper(); err != nil {
				t.Fatal(err)
			}
		}
		_, err := master.Open("data", 7) // an earlier process
		must(err)
		space, err := master.Open("data", 7)
		must(err)
		ready := func() machine.View {
			return machine.View{Number: 3, Phase: machine.ViewReady, Members: []machine.ViewMember{{Number: 1, Confirmed: true}}}
		}
		controller := &Controller{Config: Config{Master: master, Log: log}, notes: &notes{Lockspaces: map[string]*spaceNote{"data": {}}}}
		servers := &settledViews{view: ready()}
		views := &centralViews{Views: servers, name: "data", space: space, controller: controller, own: 2, told: make(chan struct{}, 1)}

		var newest machine.View
		var phases []machine.ViewPhase
		var masters []uint64
		must(views.EnterViews(t.Context(), func(v machine.View) {
			if newest, phases = v, append(phases, v.Phase); v.Phase == machine.ViewStarting {
				masters = append(masters, v.Members[0].Joined)
			}
		}))
		servers.onView(ready())
		must(views.ConfirmView(t.Context(), newest, 0))
		must(views.RenewViews(t.Context()))
		for range 2 {
			must(views.ConfirmView(t.Context(), newest, 0))
		}
		want := []machine.ViewPhase{machine.ViewReady, machine.ViewStopping, machine.ViewStarting, machine.ViewStopping, machine.ViewStarting, machine.ViewReady}
		if !slices.Equal(phases, want) || masters[0] == masters[1] || servers.renewed != 0 {
			t.Errorf("phases %v, want %v; masters %v; renewed %d times", phases, want, masters, servers.renewed)
		}
	})
}
