//go:build e2e

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

const noRehearsals = "fence_rehearsal_interval = 0"

// trusted reports whether the master would let the only outlet of a node prove a fence.
func (w *world) trusted(node string) bool {
	w.t.Helper()
	reply, err := w.admin(w.Master()).Fences(w.t.Context(), &gulmv1.FencesRequest{Node: node})
	if err != nil {
		w.t.Fatal(err)
	}
	o := reply.GetNodes()[0].GetOutlets()
	return len(o) == 1 && o[0].GetTrusted()
}

func (w *world) rehearse(node string) {
	w.t.Helper()
	if _, err := w.admin(w.Master()).RehearseFence(w.t.Context(), &gulmv1.RehearseFenceRequest{Node: node}); err != nil {
		w.t.Fatal(err)
	}
}

// TestSBD_AnswerBelongsToOneIncarnation: it is asked for at the login, outlives the master and the failure of the
// node, and does not count for the next boot.
func TestSBD_AnswerBelongsToOneIncarnation(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Settings: noRehearsals}, func(t *testing.T, w *world) {
		w.configure(`"fence_sim"`, `"fence_sbd"`)
		w.boot("n1").take("r", client.EX)
		w.Await(time.Second, "the answer", func() bool { return w.trusted("n1") })

		w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone, Fail: -1})
		w.Node("n1").Kill()
		w.KillServer(w.Master())
		w.AwaitMaster(time.Minute)
		elected := time.Now()
		w.rehearse("n1")
		if !w.trusted("n1") {
			t.Fatal("the failed node's answer is lost")
		}
		w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone})
		w.awaitState("n1", member.Fenced, time.Minute)
		plan := w.Power.CallsFor("n1")[0].Plan
		if quiet := plan.PingsEnd.Sub(elected); quiet < fence.PingTime {
			t.Errorf("the former master's ping is awaited for %v", quiet)
		}
		if _, err := plan.MayPing(t.Context()); err == nil {
			t.Error("a ping is allowed after the fence")
		}

		w.boot("n1")
		time.Sleep(time.Minute)
		if w.trusted("n1") {
			t.Fatal("the answer of the earlier incarnation counts")
		}
		w.Power.Set("n1", fencetest.Behaviour{})
		w.Await(2*time.Minute, "the answer of an sbd that starts late", func() bool { return w.trusted("n1") })
	})
}

func TestSBD_SilenceOfALiveNodeWithdrawsTheAnswer(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers, Settings: noRehearsals}, func(t *testing.T, w *world) {
		w.configure(`"fence_sim"`, `"fence_sbd"`)
		w.boot("n1")
		w.Await(time.Second, "the answer", func() bool { return w.trusted("n1") })
		time.Sleep(time.Minute)
		if asked := w.Power.Asked("n1"); asked != 1 {
			t.Errorf("asked %d times", asked)
		}
		w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone})
		if w.rehearse("n1"); w.trusted("n1") {
			t.Error("an sbd that has left still counts")
		}
	})
}

// TestSBD_LockServersAnswerDoesNotCountForItsNode: sbd may have stopped while only the lock server was logged in.
func TestSBD_LockServersAnswerDoesNotCountForItsNode(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Settings: noRehearsals, FenceServers: true}, func(t *testing.T, w *world) {
		w.configure(`"fence_sim"`, `"fence_sbd"`)
		w.Await(time.Minute, "the answer", func() bool { return w.trusted("lk1") })

		// This rehearsal has its answer before the login, and ends after it.
		done := make(chan error, 1)
		admin, asked := w.admin(w.Master()), w.Power.Asked("lk1")
		go func() {
			_, err := admin.RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{Node: "lk1"})
			done <- err
		}()
		w.Await(time.Second, "the ping", func() bool { return w.Power.Asked("lk1") > asked })
		w.Power.Set("lk1", fencetest.Behaviour{Power: fence.PowerUntested}) // neither answers nor withdraws
		n := w.member("lk1")
		w.login("lk1", w.Master(), func(r *gulmv1.LoginRequest) { r.BootId = n.BootID })
		if err := <-done; err != nil || w.member("lk1").Incarnation != n.Incarnation || w.trusted("lk1") {
			t.Errorf("lk1 is %+v, error %v", w.member("lk1"), err)
		}
		w.Power.Set("lk1", fencetest.Behaviour{})
		w.Await(10*time.Second, "the new answer", func() bool { return w.trusted("lk1") })
	})
}

func TestSBD_AnswerEndsWithTheLogout(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Settings: noRehearsals}, func(t *testing.T, w *world) {
		w.configure(`"fence_sim"`, `"fence_sbd"`)
		r := w.login("n1", w.Master(), func(r *gulmv1.LoginRequest) { r.Hardware = host.NamedHardware("n1") })
		w.Await(time.Second, "the answer", func() bool { return w.trusted("n1") })
		_, err := gulmv1.NewCoreServiceClient(r.conn).Logout(t.Context(), &gulmv1.LogoutRequest{Session: r.session, LoginId: r.loginID})
		if err != nil || w.trusted("n1") {
			t.Errorf("n1 is %+v, error %v", w.member("n1"), err)
		}
	})
}

// TestSBD_AnswerOutlivesItsMastersMachine: no other master could get one.
func TestSBD_AnswerOutlivesItsMastersMachine(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Settings: noRehearsals, FenceServers: true}, func(t *testing.T, w *world) {
		w.configure(`"fence_sim"`, `"fence_sbd"`)
		dead := w.Master()
		w.Await(time.Minute, "the answer", func() bool { return w.trusted(dead) })
		w.Power.Set(dead, fencetest.Behaviour{Power: fence.PowerNone, Fail: -1})
		w.KillServer(dead)
		w.AwaitMaster(time.Minute)
		w.awaitState(dead, member.Expired, 5*time.Minute)
		if !w.trusted(dead) {
			t.Errorf("%s is %+v", dead, w.member(dead))
		}
	})
}

// TestSBD_IsPingedUnderFenceCommand: a fence_node that the command calls reads the answer from the ledger.
func TestSBD_IsPingedUnderFenceCommand(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Settings: noRehearsals + "\n" + `fence_command = "/usr/local/sbin/site-fence"`}, func(t *testing.T, w *world) {
		w.configure(`"fence_sim"`, `"fence_sbd"`)
		w.boot("n1").take("r", client.EX)
		w.Await(time.Second, "the answer", func() bool { return w.trusted("n1") })

		w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone, Fail: -1})
		w.Node("n1").Kill()
		w.KillServer(w.Master())
		w.AwaitMaster(time.Minute)
		w.Await(time.Minute, "the command", func() bool { return len(w.Power.CallsFor("n1")) > 0 })
		if call := w.Power.CallsFor("n1")[0]; !w.trusted("n1") || len(call.Plan.Methods) != 1 || call.Start.Before(call.Plan.PingsEnd) {
			t.Errorf("trusted: %v, the fence is %+v", w.trusted("n1"), call)
		}

		if _, err := w.Power.CallsFor("n1")[0].Plan.MayPing(t.Context()); err != nil {
			t.Fatal(err)
		}
		pinged, before := time.Now(), len(w.Power.CallsFor("n1"))
		w.Await(time.Minute, "the next command", func() bool { return len(w.Power.CallsFor("n1")) > before })
		if quiet := w.Power.CallsFor("n1")[before].Start.Sub(pinged); quiet < fence.PingTime {
			t.Errorf("this master's own ping is awaited for %v", quiet)
		}
	})
}

func TestWatchdog_UnarmedIsAnAlarmWithoutRehearsals(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Settings: noRehearsals}, func(t *testing.T, w *world) {
		w.configure(`"fence_sim"`, `"fence_watchdog"`)
		alarm := func() bool { return len(w.status(w.Master()).GetFaultyFences()) == 1 }
		w.boot("n1")
		w.Await(10*time.Second, "the alarm", alarm)
		w.login("n1", w.Master(), func(r *gulmv1.LoginRequest) { r.BootId, r.WatchdogMs = w.member("n1").BootID, 10_000 })
		w.Await(8*time.Second, "the end of the alarm", func() bool { return !alarm() && w.member("n1").State == member.LoggedIn })
	})
}
