//go:build e2e

package server_test

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// These tests are about faults beside which the status once named no problem, or a false one.

// neverShows fails the test if the status has one of the kinds within a time.
func (w *world) neverShows(d time.Duration, kinds ...diagnosis.Kind) {
	w.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second / 2) {
		for _, p := range w.Diagnose().All(time.Now()) {
			if slices.Contains(kinds, p.Kind) {
				w.t.Fatalf("false alarm: %s. %s", p.What, p.Effect)
			}
		}
	}
}

func TestWell_NodeThatCannotConnect(t *testing.T) {
	for name, block := range map[string]func(*world) []string{
		"dropped":  func(w *world) []string { w.Net.BlockNewConnections("n1"); return w.servers() },
		"rejected": func(w *world) []string { w.Net.BlockNewConnections("n1", gulmtest.Reset); return w.servers() },
		"one standby": func(w *world) []string {
			standby := w.others(w.Master())[:1]
			w.firewall([]string{"n1"}, standby[0]+":40040")
			return standby
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				n1, master := w.boot("n1"), w.Master()
				n1.take("r", client.EX)
				w.boot("n2")
				w.neverShows(12*time.Second, diagnosis.KindCannotConnect)
				blocked := block(w)
				time.Sleep(time.Minute)
				w.checkShown(diagnosis.KindCannotConnect, diagnosis.Warning)
				p := w.headline()
				for _, s := range w.servers() {
					if p.Node != "n1" || strings.Contains(p.What, s) != slices.Contains(blocked, s) {
						t.Errorf("%v are blocked: %+v", blocked, p)
					}
				}
				w.checkNoneExpired()
				if w.Master() != master {
					t.Error("the alarm has caused a handover")
				}

				w.Net.RepairUplinks()
				w.Net.UnblockPorts()
				w.awaitWell()
			})
		})
	}
}

func TestWell_AbsentServerIsNoFaultOfTheNodes(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1")
		kinds := []diagnosis.Kind{diagnosis.KindCannotConnect, diagnosis.KindNodeStalls}
		for _, down := range []time.Duration{time.Second, 2 * time.Second, 3 * time.Second, 50 * time.Second} {
			server := w.AwaitMaster(time.Minute)
			if err := w.ShutdownServer(t.Context(), server, false); err != nil {
				t.Fatal(err)
			}
			w.neverShows(down, kinds...)
			w.StartServer(server)
			w.neverShows(10*time.Second, kinds...)
		}
		w.awaitWell()
	})
}

func TestWell_ClientThatDoesNotTestIsUnknown(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 2}, func(t *testing.T, w *world) {
		w.boot("n1")
		old := w.login("n2", w.Master())
		old.attach(0)
		w.must(old.stream.Send(&gulmv1.SessionRequest{Beat: 1}))
		time.Sleep(time.Second)
		if p := w.checkHeadline("", diagnosis.Well); !strings.Contains(p.What, "1 node are not tested") || !w.hasNotice("whether n2 can") {
			t.Errorf("%+v, %v", p, w.Diagnose().Notices())
		}
	})
}

func TestWell_PacketLoss(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1")
		w.neverShows(30*time.Second, diagnosis.KindNodeStalls)
		for range 3 {
			w.Net.Host("n1").Pause()
			time.Sleep(expiry / 2)
			w.Net.Host("n1").Resume()
			time.Sleep(expiry)
		}
		w.checkShown(diagnosis.KindNodeStalls, diagnosis.Warning)
		time.Sleep(time.Minute)
		w.awaitWell()
	})
}

func TestWell_SilentNodeWhileFencingIsPaused(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1").take("r", client.EX)
		w.boot("n2")
		if _, err := w.admin(w.Master()).PauseFencing(t.Context(), &gulmv1.PauseFencingRequest{Operator: "operator", Reason: "work"}); err != nil {
			t.Fatal(err)
		}
		w.neverShows(2*expiry, diagnosis.KindFenceAtResume)
		w.kill("n1")
		time.Sleep(70 * time.Second)
		status := w.Diagnose()
		all := status.All(time.Now())
		if len(all) != 2 || all[1].Kind != diagnosis.KindFenceAtResume || !strings.Contains(all[0].Effect, "A resume will fence n1,") {
			t.Errorf("%+v", all)
		}
		for _, n := range status.Serving.GetNodes() {
			if diagnosis.IsSilent(n) != (n.GetName() == "n1") {
				t.Errorf("%s is silent: %v", n.GetName(), diagnosis.IsSilent(n))
			}
		}
	})
}

func TestWell_DaemonMissingBehindADirectLogin(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1")
		w.neverShows(2*expiry, diagnosis.KindDaemonMissing) // it has never had one
		logIn := func(id byte) *raw {
			return w.login("n1", w.Master(), func(req *gulmv1.LoginRequest) {
				req.BootId, req.Process, req.Unimportant, req.Machine = w.member("n1").BootID, state.DaemonProcess, true, &gulmv1.MachineSeen{}
				req.LoginId[0] = id
			})
		}
		logIn(1) // and falls silent
		time.Sleep(3 * expiry)
		w.checkShown(diagnosis.KindDaemonMissing, diagnosis.Warning)

		again := logIn(2)
		if _, err := w.core(w.Master()).Logout(t.Context(), &gulmv1.LogoutRequest{Session: again.session, LoginId: again.loginID}); err != nil {
			t.Fatal(err)
		}
		w.awaitWell()
		if !w.hasNotice("daemon has logged out") {
			t.Errorf("notices: %v", w.Diagnose().Notices())
		}
	})
}

func TestWell_LostLogin(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 1, ClusterLease: lease}, func(t *testing.T, w *world) {
		w.neverShows(expiry, diagnosis.KindLoginLost)
		w.loseEntries(func() {
			w.bootIdle("n1")
			w.Net.BlockNewConnections("n1")
		})
		w.Await(5*time.Minute, "the end of the doubt", func() bool { return !w.inDoubt() })
		if all := w.Diagnose().All(time.Now()); !slices.ContainsFunc(all, func(p diagnosis.Problem) bool { return p.Kind == diagnosis.KindLoginLost }) {
			t.Errorf("%+v", all)
		}

		w.kill("n1")
		w.Net.RepairUplinks()
		w.must(w.bootIdle("n1").node.Logout(t.Context()))
		w.neverShows(expiry, diagnosis.KindLoginLost)
	})
}

// TestWell_LoginThatTheFenceHasOvertaken: only an answer to what the master says after the fence shows that the machine runs.
func TestWell_LoginThatTheFenceHasOvertaken(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1", func(c *client.Config) { c.BootID = "first" })
		w.kill("n1")
		w.awaitState("n1", member.Fenced, time.Minute)
		logIn := func(ctx context.Context, replaces uint64) error {
			_, err := w.core(w.Master()).Login(ctx, &gulmv1.LoginRequest{
				Cluster: w.Config.Name, Node: "n1", BootId: "first", LoginId: []byte("0123456789abcdef"), Process: "raw", Replaces: replaces,
			})
			return gulmerr.FromStatus(err)
		}
		var err error
		for _, knownBefore := range []uint64{0, w.member("n1").Incarnation} {
			if err = logIn(t.Context(), knownBefore); !is(err, gulmerr.ErrNotFenced) {
				t.Fatalf("the delayed login: %v", err)
			}
		}
		w.neverShows(expiry, diagnosis.KindFenceIneffective)

		told, _ := strconv.ParseUint(gulmerr.Meta(err, gulmerr.MetaIncarnation), 10, 64)
		if err := logIn(t.Context(), told); !is(err, gulmerr.ErrFenceLied) {
			t.Fatalf("the answer: %v", err)
		}
		w.checkHeadline(diagnosis.KindFenceIneffective, diagnosis.Stopped)
	})
}
