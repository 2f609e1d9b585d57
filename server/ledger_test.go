//go:build e2e

package server_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

const (
	settle        = 30 * time.Second
	firstRehearse = 10 * time.Second
)

// loginSecondBoot tries to log in another boot of n1.
func (w *world) loginSecondBoot(t *testing.T, id byte) error {
	_, err := w.core(w.Master()).Login(t.Context(), &gulmv1.LoginRequest{
		Cluster: "sim", Node: "n1", BootId: "second", LoginId: slices.Repeat([]byte{id}, 16), Process: "test",
	})
	return err
}

// TestS2_AbandonedFenceBlocksLogin: one fence attempt was abandoned but may still
// take effect, and another one succeeded. The locks are released at once; the node
// may log in after the settle time, and the refusal says so.
func TestS2_AbandonedFenceBlocksLogin(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Fail: 1, Late: true})
		w.Node("n1").Kill()
		x.granted(time.Minute)
		w.awaitState("n1", member.Fenced, time.Second)
		fenced := time.Now()
		if n := w.member("n1"); !n.Ledger.Held || !n.Fence.Late || n.Fence.Cut {
			t.Fatalf("n1 is %+v", n)
		}
		if said := strings.Join(w.status(w.Master()).GetWaitingFor(), "\n"); !strings.Contains(said, "settle time of node n1") {
			t.Errorf("status says %q", said)
		}
		for id := byte(1); time.Since(fenced) < settle-2*time.Second; id++ {
			err := w.loginSecondBoot(t, id)
			if !is(err, gulmerr.ErrNotFenced) || !strings.Contains(err.Error(), "may log in after about") {
				t.Fatalf("after %v: %v", time.Since(fenced), err)
			}
			time.Sleep(5 * time.Second)
		}
		w.Await(settle, "n1 to be released", func() bool { return !w.member("n1").Ledger.Held })
		if took := time.Since(fenced); took < settle-time.Second || took > settle+3*time.Second {
			t.Errorf("n1 was held for %v, want %v", took, settle)
		}
		if err := w.loginSecondBoot(t, 100); err != nil {
			t.Errorf("login after the settle time: %v", err)
		}
	})
}

// TestS2_FenceAttemptOfLostMaster: a master is lost while its fence agent runs. The
// next one finds the attempt in the ledger, fences again, and blocks the node's
// login for as long as that agent may run; a further master goes on with what is left.
func TestS2_FenceAttemptOfLostMaster(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Delay: 30 * time.Second})
		w.Node("n1").Kill()
		w.Await(time.Minute, "an agent to run", func() bool { return len(w.Power.CallsFor("n1")) == 1 })
		w.Await(time.Second, "the attempt to be in the ledger", func() bool {
			a := w.member("n1").Fence.Attempts
			return len(a) == 1 && a[0].Open
		})
		first := w.Master()
		w.KillServer(first)
		w.Power.Set("n1", fencetest.Behaviour{})
		x.granted(time.Minute)
		fenced := time.Now()
		n := w.member("n1")
		if !n.Ledger.Held || !n.Fence.Cut || n.Fence.Attempts[0].Outcome != member.OutcomeCut || !n.Fence.Attempts[0].Late {
			t.Fatalf("n1 is %+v", n)
		}
		time.Sleep(settle + 5*time.Second)
		second := w.Master()
		w.StartServer(first)
		w.KillServer(second)
		w.AwaitMaster(time.Minute)
		if !w.member("n1").Ledger.Held {
			t.Fatalf("n1 was released %v after its fence, the agent of a lost master may run for a minute", time.Since(fenced))
		}
		const whole = settle + time.Minute + 5*time.Second
		w.Await(2*whole, "n1 to be released", func() bool { return !w.member("n1").Ledger.Held })
		if took := time.Since(fenced); took < whole || took > whole+15*time.Second {
			t.Errorf("two masters blocked the login of n1 for %v, want %v", took, whole)
		}
	})
}

// TestS2_AcknowledgedWhileAnAgentRuns: an operator's acknowledgement releases the
// locks and stops the agent, whose command may still take effect.
func TestS2_AcknowledgedWhileAnAgentRuns(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Hang: true})
		w.Node("n1").Kill()
		w.Await(time.Minute, "an agent to run", func() bool { return len(w.member("n1").Fence.Attempts) == 1 })
		w.Disk.FenceReported("n1", 1)
		if _, err := w.admin(w.Master()).AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "n1", Operator: "alice"}); err != nil {
			t.Fatal(err)
		}
		x.granted(time.Second)
		if n := w.member("n1"); !n.Ledger.Held || n.Fence.State != member.FenceAcknowledged {
			t.Errorf("n1 is %+v", n)
		}
		if err := w.loginSecondBoot(t, 1); !is(err, gulmerr.ErrNotFenced) {
			t.Errorf("login: %v", err)
		}
	})
}

// TestRehearsal: the fence devices of a new node are queried at once, by all servers soon after its login,
// and then at the interval; their answers are in the ledger.
func TestRehearsal(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Settings: "fence_rehearsal_interval = 60"}, func(t *testing.T, w *world) {
		w.boot("n1")
		time.Sleep(firstRehearse + 5*time.Second)
		o := w.member("n1").Ledger.Outlets
		if w.Power.Asked("n1") != 1+len(w.servers()) || len(o) != 1 || !o[0].On || o[0].Power != "on" || o[0].Device != "switch" || o[0].Plug != "n1" {
			t.Fatalf("asked %d times, ledger %+v", w.Power.Asked("n1"), o)
		}
		time.Sleep(2*time.Minute + 20*time.Second)
		if n := w.Power.Asked("n1"); n < 3*len(w.servers()) || n > 4*len(w.servers()) {
			t.Errorf("asked %d times in two minutes and a half", n)
		}
		if w.Power.Asked("n2") != 0 {
			t.Error("a node that is not there was rehearsed")
		}
		if len(w.logs.find("fence device test alarm")) != 0 {
			t.Error("alarm")
		}
	})
}

// TestRehearsal_alarms: no answer raises an alarm. So does "off" for a live node,
// whose outlet then proves nothing until it reports "on".
func TestRehearsal_alarms(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		rehearse := func(node string) []*gulmv1.FenceRehearsal {
			t.Helper()
			reply, err := w.admin(w.Master()).RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{Node: node})
			if err != nil {
				t.Fatal(err)
			}
			return reply.GetOutlets()
		}
		if all := rehearse(""); len(all) != 3 || all[0].GetAlarm() != "" || !all[0].GetLive() || all[2].GetLive() || all[1].GetOutlet().GetPower() != "on" {
			t.Errorf("healthy: %v", all)
		}
		w.Power.Set("n2", fencetest.Behaviour{Power: fence.PowerNone})
		if all := rehearse("n2"); len(all) != 1 || !strings.Contains(all[0].GetAlarm(), "does not answer: told not to answer") {
			t.Errorf("silent device: %v", all)
		}
		w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerOff})
		if all := rehearse("n1"); len(all) != 1 || !strings.Contains(all[0].GetAlarm(), "reports off, but the node is alive") {
			t.Errorf("wrong outlet: %v", all)
		}
		if len(w.logs.find("fence device test alarm", "node=n1")) == 0 || len(w.logs.find("fence device test alarm", "node=n2")) == 0 {
			t.Error("the alarms are not in the log")
		}
		if nodes := w.status(w.Master()).GetFaultyFences(); !slices.Equal(nodes, []string{"n1", "n2"}) {
			t.Errorf("status names the fence devices of %q", nodes)
		}
		n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		w.Node("n1").Kill()
		time.Sleep(5 * time.Minute)
		if x.answered() {
			t.Fatal("a fence by the wrong outlet was believed")
		}
		f := w.member("n1").Fence
		if len(f.Attempts) == 0 || f.Attempts[0].Outcome != string(fence.OutcomeNotBelieved) {
			t.Errorf("ledger has %+v", f)
		}
		w.Disk.FenceReported("n1", 1)
		if _, err := w.admin(w.Master()).AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "n1", Operator: "alice"}); err != nil {
			t.Fatal(err)
		}
		x.granted(time.Second)
	})
}

// TestRehearsal_powerLoss: an outlet may report "off" before the node that has lost
// its power is expired. That is no fault of the outlet.
func TestRehearsal_powerLoss(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		time.Sleep(firstRehearse + 5*time.Second)
		w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerOff})
		w.Node("n1").Kill()
		reply, err := w.admin(w.Master()).RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{Node: "n1"})
		if err != nil || len(reply.GetOutlets()) != 1 || reply.GetOutlets()[0].GetAlarm() != "" || reply.GetOutlets()[0].GetLive() {
			t.Errorf("%v, %v", reply, err)
		}
		if o := w.member("n1").Ledger.Outlets; len(o) != 1 || o[0].Wrong || !o[0].On || o[0].Power != "off" {
			t.Errorf("ledger has %+v", o)
		}
		x.granted(time.Minute)
	})
}

// TestRehearsal_correctedConfiguration: the alarm of a device ends when fence.ccs has another agent for it.
func TestRehearsal_correctedConfiguration(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1")
		w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone})
		if _, err := w.admin(w.Master()).RehearseFence(t.Context(), &gulmv1.RehearseFenceRequest{Node: "n1"}); err != nil {
			t.Fatal(err)
		}
		shown := func() (nodes []string, outlets int) {
			reply, err := w.admin(w.Master()).Fences(t.Context(), &gulmv1.FencesRequest{Node: "n1"})
			if err != nil {
				t.Fatal(err)
			}
			return w.status(w.Master()).GetFaultyFences(), len(reply.GetNodes()[0].GetOutlets())
		}
		if nodes, outlets := shown(); len(nodes) != 1 || outlets != 1 {
			t.Errorf("no alarm: %q, %d outlets", nodes, outlets)
		}

		w.configure(`"fence_sim"`, `"fence_other" proves = "power"`)
		if nodes, outlets := shown(); len(nodes) != 0 || outlets != 0 {
			t.Errorf("still shown: %q, %d outlets", nodes, outlets)
		}
	})
}

// TestS2_UnknownOutletThatIsOffProvesNothing: an outlet that was never seen "on"
// reports "off" when its node fails.
func TestS2_UnknownOutletThatIsOffProvesNothing(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers, Settings: "fence_rehearsal_interval = 0"}, func(t *testing.T, w *world) {
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerOff})
		time.Sleep(time.Minute)
		rehearsed := w.Power.Asked("n1") // a failed fence asks the device, too
		w.Node("n1").Kill()
		time.Sleep(3 * time.Minute)
		if x.answered() || rehearsed != 0 {
			t.Fatalf("lock granted %v, rehearsed %d times", x.answered(), rehearsed)
		}
		if f := w.member("n1").Fence; len(f.Attempts) == 0 || f.Attempts[0].Outcome != string(fence.OutcomeNotBelieved) {
			t.Errorf("ledger has %+v", f)
		}
		w.Power.Set("n1", fencetest.Behaviour{})
		x.granted(2 * time.Minute)
	})
}

// TestAccessIsGivenBackAfterAReboot: a switch has cut a node off the storage. The node logs in
// without a reboot, and stays cut off until it has booted or an operator has confirmed that
// what was fenced has ended.
func TestAccessIsGivenBackAfterAReboot(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		bubble(t, gulmtest.ClusterOptions{Servers: fewServers, Proves: "access", Settings: "fence_rehearsal_interval = 30"}, func(t *testing.T, w *world) {
			w.Power.Set("n1", fencetest.Behaviour{Access: true})
			same := bootID("the same")
			w.boot("n1", same)
			time.Sleep(firstRehearse + 5*time.Second)
			w.kill("n1")
			w.awaitState("n1", member.Fenced, time.Minute)
			w.boot("n1", same)
			time.Sleep(2 * time.Minute)

			cut := func() bool {
				o := w.member("n1").Ledger.Outlets
				return len(o) != 1 || o[0].Cut || o[0].Power != "on"
			}
			if o := w.member("n1").Ledger.Outlets; !cut() || o[0].Wrong {
				t.Fatalf("ledger has %+v", o)
			}
			waits := strings.Join(w.status(w.Master()).GetWaitingFor(), "; ")
			if !strings.Contains(waits, "gulm_tool ack n1") || len(w.logs.find("fence device test alarm", "node=n1")) == 0 {
				t.Errorf("status says %q", waits)
			}

			if confirmed {
				if _, err := w.admin(w.Master()).AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "n1", Operator: "alice"}); err != nil {
					t.Fatal(err)
				}
			} else {
				w.kill("n1")
				w.awaitState("n1", member.Fenced, time.Minute)
				w.boot("n1", bootID("another"))
			}
			time.Sleep(time.Minute)
			if cut() {
				t.Errorf("confirmed %v: still cut off: %+v", confirmed, w.member("n1").Ledger.Outlets)
			}
			if got := w.status(w.Master()).GetWaitingFor(); len(got) > 0 {
				t.Errorf("waits for %q", got)
			}
		})
	}
}

// TestFenceLedger: what an operator sees of fences, manual ones included.
func TestFenceLedger(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		ctx := t.Context()
		n1, n2 := w.boot("n1"), w.boot("n2")
		n1.take("r", client.EX)
		x := n2.enqueue("r", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Delay: 20 * time.Second})
		w.Node("n1").Kill()
		w.Await(time.Minute, "an agent to run", func() bool { return len(w.member("n1").Fence.Attempts) == 1 })
		time.Sleep(5 * time.Second)
		admin := w.admin(w.Master())
		if _, err := admin.RecordFence(ctx, &gulmv1.RecordFenceRequest{Node: "n1", Operator: "bob", Fence: &gulmv1.ManualFence{
			Fenced: true, By: "power/switch", Attempts: []*gulmv1.FenceAttempt{{Method: "power", Outcome: "ok"}},
		}}); err != nil {
			t.Fatal(err)
		}
		if x.answered() {
			t.Fatal("a fence by hand counted as a proof")
		}
		reply, err := admin.Fences(ctx, &gulmv1.FencesRequest{Node: "n1"})
		if err != nil || len(reply.GetNodes()) != 1 {
			t.Fatalf("%v, %v", reply, err)
		}
		n := reply.GetNodes()[0]
		a := n.GetFence().GetAttempts()
		if len(a) != 1 || !a[0].GetRunning() || a[0].GetDurationMs() < 4000 || n.GetAgeMs() < 4000 || !strings.Contains(n.GetWaitsFor(), "power/switch") {
			t.Errorf("pending: %v", n)
		}
		if m := n.GetManual(); len(m) != 1 || m[0].GetOperator() != "bob" || !m[0].GetFenced() || len(m[0].GetAttempts()) != 1 {
			t.Errorf("by hand: %v", m)
		}
		for _, bad := range []*gulmv1.RecordFenceRequest{{Node: "n1"}, {Node: "n9", Operator: "bob"}} {
			if _, err := admin.RecordFence(ctx, bad); err == nil {
				t.Errorf("%v was accepted", bad)
			}
		}
		if _, err := admin.Fences(ctx, &gulmv1.FencesRequest{Node: "n9"}); !is(err, gulmerr.ErrUnknownNode) {
			t.Errorf("unknown node: %v", err)
		}
		x.granted(time.Minute)
		if reply, err := admin.Fences(ctx, &gulmv1.FencesRequest{}); err != nil || len(reply.GetNodes()) < 2 || reply.GetNodes()[0].GetWaitsFor() != "" {
			t.Errorf("all: %v, %v", reply, err)
		}
	})
}

// TestWatchdogIsPartOfThePlan: the fence may rely on the watchdog that the node
// reported at login, and on the expiry time that it was given; a node that reported
// none has none.
func TestWatchdogIsPartOfThePlan(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		for i, ms := range []int64{12_000, 0} {
			node := []string{"n1", "n2"}[i]
			w.fallSilent(node, w.Master(), func(r *gulmv1.LoginRequest) { r.WatchdogMs = ms })
		}
		for i, want := range []time.Duration{12 * time.Second, 0} {
			node := []string{"n1", "n2"}[i]
			w.awaitState(node, member.Fenced, time.Minute)
			calls := w.Power.CallsFor(node)
			if len(calls) != 1 || calls[0].Plan.Watchdog != want || calls[0].Plan.Expiry != expiry {
				t.Errorf("%s was fenced with %+v, want a watchdog of %v", node, calls, want)
			}
		}
	})
}

// TestLoginBlock_goesOnWithTheNextMaster: a node waits for its login once, although the master
// changes again and again, and every server can say how long it still takes.
func TestLoginBlock_goesOnWithTheNextMaster(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1")
		w.Power.Set("n1", fencetest.Behaviour{Fail: 1, Late: true})
		w.Node("n1").Kill()
		w.awaitState("n1", member.Fenced, time.Minute)
		fenced := time.Now()
		for w.member("n1").Ledger.Held {
			if time.Since(fenced) > 4*settle {
				t.Fatalf("the login is still blocked after %v", time.Since(fenced))
			}
			old := w.Master()
			w.KillServer(old)
			w.AwaitMaster(time.Minute)
			w.StartServer(old)
			time.Sleep(8 * time.Second)
			w.agree()
			for _, s := range w.servers() {
				said := strings.Join(w.status(s).GetWaitingFor(), "\n")
				if w.member("n1").Ledger.Held && !strings.Contains(said, "it may log in after about") {
					t.Errorf("%s says %q", s, said)
				}
			}
		}
		// Each change of the master costs its election and up to a step of the clock.
		if took := time.Since(fenced); took < settle || took > 2*settle {
			t.Errorf("the login was blocked for %v, want %v", took, settle)
		}
	})
}
