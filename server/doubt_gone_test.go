//go:build e2e

package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state/member"
)

// serverGone cuts the power of all machines, starts a bare majority of the servers, then all others but the last, and boots
// the nodes. The returned channel gets for each of them after which time it has a lock.
func serverGone(w *world) (gone string, served <-chan time.Duration) {
	w.t.Helper()
	w.awaitServers()
	for _, node := range w.NodeNames() {
		w.boot(node).take(node, client.EX)
	}
	w.cutAllPower()

	quorum, last := len(w.servers())/2+1, len(w.servers())-1
	for _, s := range w.servers()[:quorum] {
		w.StartServer(s)
	}
	w.AwaitMaster(time.Minute)
	for _, s := range w.servers()[quorum:last] {
		w.StartServer(s)
	}

	began, out := time.Now(), make(chan time.Duration, len(w.NodeNames()))
	for _, node := range w.NodeNames() {
		go func() {
			w.boot(node).take(node, client.EX)
			out <- time.Since(began)
		}()
	}
	return w.servers()[last], out
}

// TestDoubt_serverGoneForGood: all machines lose power, and one lock server never comes back. Nothing is
// granted until its machine is fenced. That begins when machines have had time to boot, also if
// the master changes meanwhile, and status says when.
func TestDoubt_serverGoneForGood(t *testing.T) {
	proctest.Long(t)
	bubble(t, gulmtest.ClusterOptions{Servers: 5, Nodes: 2, FenceServers: true}, func(t *testing.T, w *world) {
		gone, served := serverGone(w)
		for _, left := range []string{"begins in 3m", "begins in 1m"} {
			time.Sleep(100 * time.Second)
			if text := strings.Join(w.status(w.Master()).GetWaitingFor(), "\n"); !strings.Contains(text, left) {
				t.Errorf("status says %q, want %q", text, left)
			}
			old := w.Master()
			w.KillServer(old)
			w.AwaitMaster(time.Minute)
			w.StartServer(old)
		}

		for range w.NodeNames() {
			if took := <-served; took < startDelay || took > startDelay+time.Minute {
				t.Errorf("a lock was granted %v after the start", took)
			}
		}
		for _, c := range w.Power.Calls() {
			if c.Plan.Node != gone {
				t.Errorf("node %s was fenced", c.Plan.Node)
			}
		}
	})
}

// TestDoubt_serverGoneIsFencedAtOnce: an operator who knows that a machine will not come back need not
// wait. Status names the command.
func TestDoubt_serverGoneIsFencedAtOnce(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 2, FenceServers: true}, func(t *testing.T, w *world) {
		gone, served := serverGone(w)
		time.Sleep(10 * time.Second)
		if text := strings.Join(w.status(w.Master()).GetWaitingFor(), "\n"); !strings.Contains(text, "to fence "+gone+" at once: gulm_tool expire --reason TEXT "+gone) {
			t.Errorf("status says %q", text)
		}
		_, err := w.admin(w.Master()).ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: gone, Reason: "broken", Operator: "root"})
		if err != nil {
			t.Fatal(err)
		}
		for range w.NodeNames() {
			if took := <-served; took > 30*time.Second {
				t.Errorf("a lock was granted %v after the start", took)
			}
		}
	})
}

// TestDoubt_nodeOnALockServersMachine: a node daemon runs on the machine of a lock server, and its login is
// lost together with its lock. That the lock server answers says nothing about the daemon: the machine is
// fenced before anyone else gets the lock.
func TestDoubt_nodeOnALockServersMachine(t *testing.T) {
	proctest.Long(t)
	for _, fenceServers := range []bool{false, true} {
		t.Run(fmt.Sprint("servers are fenced: ", fenceServers), func(t *testing.T) {
			opt := gulmtest.ClusterOptions{Nodes: 2, FenceServers: fenceServers, Daemons: []string{"lk1", "lk2", "lk3"}}
			bubble(t, opt, func(t *testing.T, w *world) { nodeOnALockServersMachine(w) })
		})
	}
}

func nodeOnALockServersMachine(w *world) {
	if w.Config.Lock.FenceServers {
		w.awaitServers()
	}
	master := w.AwaitMaster(time.Minute)
	forgetful, machine := w.others(master)[0], w.others(master)[1]
	b := w.boot("n2")
	w.KillServer(machine)
	disk := w.CopyDisk(forgetful)
	a := w.boot("n1", func(c *client.Config) { c.Node, c.Machine = machine, machine }, bootID("boot-"+machine+"-0"))
	a.take("x", client.EX)

	w.disconnect("n1")
	w.PowerOffServer(master)
	w.PowerOffServer(forgetful)
	w.SetDisk(forgetful, disk)
	w.StartServer(forgetful)
	w.StartServer(machine)
	w.AwaitMaster(time.Minute)
	x := b.startLock("x", client.EX)
	time.Sleep(time.Minute + startDelay)
	if text := strings.Join(w.status(w.Master()).GetWaitingFor(), "; "); x.answered() || !strings.Contains(text, "fence of node "+machine) {
		w.t.Fatalf("the other node has an answer: %v; the master waits for %q", x.answered(), text)
	}

	// The fence would cost the quorum until the third server is back.
	w.StartServer(master)
	x.granted(time.Minute)
	if w.Server(machine) != nil {
		w.t.Errorf("the lock has moved, although %s was not fenced", machine)
	}
}

// TestForgottenByAll_holderIsFenced: all servers lose the same log entries with their power, and all answer
// again, so no doubt is opened. A node with a lock that only those entries knew is fenced, and work goes on.
func TestForgottenByAll_holderIsFenced(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Nodes: 2}, func(t *testing.T, w *world) {
		a, b := w.boot("n1"), w.boot("n2")
		b.take("before", client.EX)
		w.agree()
		disks := map[string]*replica.Memory{}
		for _, name := range w.servers() {
			disks[name] = w.CopyDisk(name)
		}
		a.take("x", client.EX)

		for _, name := range w.servers() {
			w.PowerOffServer(name)
			w.SetDisk(name, disks[name])
		}
		for _, name := range w.servers() {
			w.StartServer(name)
		}
		w.AwaitMaster(time.Minute)
		w.awaitState("n1", member.Fenced, time.Minute)
		b.startLock("x", client.EX).granted(time.Minute)
	})
}
