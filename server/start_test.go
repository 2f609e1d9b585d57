//go:build e2e

package server_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// startDelay is the default of fence_start_delay.
const startDelay = 5 * time.Minute

// cutAllPower ends all machines at once.
func (w *world) cutAllPower() {
	for _, n := range w.NodeNames() {
		w.Node(n).Kill()
	}
	for _, s := range w.servers() {
		w.PowerOffServer(s)
	}
	time.Sleep(time.Second)
}

// TestStart_slowMachinesAreNotPowerCycled: after a loss of all power some machines take longer
// to boot than others. No request waits for their locks, so they are not fenced.
func TestStart_slowMachinesAreNotPowerCycled(t *testing.T) {
	proctest.Long(t)
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		w.boot("n1").take("a", client.EX)
		w.boot("n2").take("b", client.EX)
		w.cutAllPower()

		w.StartServer("lk1")
		w.StartServer("lk2")
		time.Sleep(5 * time.Second)
		w.AwaitMaster(time.Minute)
		time.Sleep(10 * time.Second)
		said := strings.Join(w.status(w.Master()).GetWaitingFor(), "\n")
		if !strings.Contains(said, "node n2 has not come back") || !strings.Contains(said, "node lk3 has not come back") {
			t.Errorf("status says %q", said)
		}

		// Until lk3 shows its log, entries may be lost and nothing is granted.
		time.Sleep(20 * time.Second)
		w.StartServer("lk3")
		n1 := w.boot("n1")
		time.Sleep(20 * time.Second)
		n2 := w.boot("n2")
		w.awaitServers()
		time.Sleep(startDelay)

		w.checkNoneExpired()
		for _, s := range w.servers() {
			if n := w.member(s); n.Incarnation != 2 {
				t.Errorf("%s is still logged in with its earlier boot: %+v", s, n)
			}
		}
		n1.take("a", client.EX)
		n2.take("b", client.EX)
		if b := w.breaker(); b.Trips != 0 {
			t.Errorf("fencing was paused: %+v", b)
		}
	})
}

// TestStart_nodeInTheWayIsFenced: a node that does not come back is fenced as soon as a request
// of a living node waits for its locks, and without one when its time is over, also if the
// master changes meanwhile.
func TestStart_nodeInTheWayIsFenced(t *testing.T) {
	proctest.Long(t)
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1, n2, n3 := w.boot("n1"), w.boot("n2"), w.boot("n3")
		n1.take("a", client.EX)
		n2.take("b", client.EX)
		n3.enqueue("b", client.EX) // its node dies, too: this request counts no more
		w.cutAllPower()
		w.StartAll()
		w.AwaitMaster(time.Minute)
		began := time.Now()

		n3 = w.boot("n3")
		time.Sleep(10 * expiry)
		w.checkNoneExpired()
		x := n3.enqueue("a", client.PR)
		if at := x.granted(time.Minute); at.Sub(began) > 12*expiry {
			t.Errorf("the lock was granted %v after the start", at.Sub(began))
		}

		for range 4 {
			old := w.Master()
			w.KillServer(old)
			w.AwaitMaster(time.Minute)
			w.StartServer(old)
			time.Sleep(30 * time.Second)
		}
		if n := w.member("n2"); n.State != member.LoggedIn {
			t.Errorf("n2 is %v after %v", n.State, time.Since(began))
		}
		w.awaitState("n2", member.Fenced, startDelay)
		if took := time.Since(began); took < startDelay || took > startDelay+2*time.Minute {
			t.Errorf("n2 was fenced %v after the start, want %v", took, startDelay)
		}
	})
}

// TestStart_pendingFenceWaits: a node was expired when the power failed, and its fence had not
// succeeded. Its machine boots with the others and is not cut off once more.
func TestStart_pendingFenceWaits(t *testing.T) {
	proctest.Long(t)
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		w.boot("n1").take("a", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		w.Power.Set("lk3", fencetest.Behaviour{Fail: -1})
		w.Node("n1").Kill()
		w.PowerOffServer("lk3")
		w.awaitState("n1", member.Expired, time.Minute)
		w.awaitState("lk3", member.Expired, time.Minute)
		w.cutAllPower()
		before := len(w.Power.Calls())

		w.StartServer("lk1")
		w.StartServer("lk2")
		w.AwaitMaster(time.Minute)
		time.Sleep(30 * time.Second)
		w.StartServer("lk3")
		w.boot("n1").take("a", client.EX)
		w.awaitServers()
		time.Sleep(startDelay)
		if calls := w.Power.Calls(); len(calls) != before {
			t.Errorf("fenced after the start: %+v", calls[before:])
		}
	})
}

// TestStart_expiredMachineThatRunsOnIsFenced: a node was expired and not fenced before the start, and its
// machine has not booted since. It can log in only after the fence, which comes at once.
func TestStart_expiredMachineThatRunsOnIsFenced(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1", bootID("same")).take("a", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		w.Node("n1").Kill()
		w.awaitState("n1", member.Expired, time.Minute)
		for _, s := range w.servers() {
			w.KillServer(s)
		}
		time.Sleep(2 * expiry)
		w.Power.Set("n1", fencetest.Behaviour{})
		w.StartAll()
		w.AwaitMaster(time.Minute)

		w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) { _, _ = boot.Dial(ctx, bootID("same")) })
		w.awaitState("n1", member.Fenced, startDelay/4)
	})
}

// TestStart_nodeThatCameBackIsFenced: a node that gave a sign of life after the start and
// vanishes then is fenced like any other, as is one that logs in for the first time.
func TestStart_nodeThatCameBackIsFenced(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1").take("a", client.EX)
		for _, s := range w.servers() {
			w.KillServer(s)
		}
		time.Sleep(time.Second)
		w.StartAll()
		w.AwaitMaster(time.Minute)
		w.boot("n2").take("b", client.EX)
		time.Sleep(expiry)
		w.Node("n1").Kill()
		w.Node("n2").Kill()
		w.awaitState("n1", member.Fenced, 3*expiry)
		w.awaitState("n2", member.Fenced, 3*expiry)
	})
}

// TestStart_containerLogsInAfterItsFence: the boot ID of a container proves no reboot. When one is
// back after a start of the whole cluster, its own login waits for the fence, which comes at once.
func TestStart_containerLogsInAfterItsFence(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1", inContainer).take("a", client.EX)
		w.boot("n2", inContainer).take("b", client.EX)
		w.cutAllPower()
		w.StartAll()
		w.AwaitMaster(time.Minute)
		w.Power.Set("n1", fencetest.Behaviour{Lie: true}) // access is cut, the machine runs on
		began := time.Now()
		w.boot("n1", inContainer).take("a", client.EX)
		if took := time.Since(began); took > 4*expiry {
			t.Errorf("the login took %v", took)
		}
		if n := w.member("n2"); n.State != member.LoggedIn {
			t.Errorf("n2, which is not back, is %v", n.State)
		}
	})
}
