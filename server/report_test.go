//go:build e2e

package server_test

import (
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// TestReport_attemptThatNeverStartedBlocksNoLogin: a master is cut off after it has recorded that
// an agent is about to start, and before it may start it. Its successor must assume that the agent
// runs, until the first master reaches it and says that it never did.
func TestReport_attemptThatNeverStartedBlocksNoLogin(t *testing.T) {
	var w *world
	var cut sync.Once
	opt := gulmtest.ClusterOptions{OnStore: func(server string, stored bool, c state.Command) {
		if _, starts := c.(state.FenceStarted); starts && stored && w != nil && server != w.Master() {
			// Both standbys wait for the cut: the answers of either would let the master start the agent.
			cut.Do(func() {
				master := w.Master()
				w.Net.Partition([]string{master}, w.others(master))
			})
		}
	}}
	bubble(t, opt, func(t *testing.T, x *world) {
		w = x
		w.boot("n1").take("r", client.EX)
		first := w.Master()
		w.Node("n1").Kill()
		w.Await(time.Minute, "another master", func() bool { return w.Master() != "" && w.Master() != first })
		w.awaitState("n1", member.Fenced, time.Minute)
		if n := w.member("n1"); !n.Ledger.Held || !n.Fence.Cut {
			t.Fatalf("nothing is shown: %+v", n)
		}

		w.Net.HealAll()
		w.Await(10*time.Second, "n1 to be allowed to log in", func() bool { return !w.member("n1").Ledger.Held })
		n := w.member("n1")
		if len(n.Fence.Attempts) != 2 || n.Fence.Late || n.Fence.Cut || n.Fence.Attempts[0].Outcome != "not started" {
			t.Errorf("ledger: %+v", n.Fence)
		}
		w.boot("n1").take("r", client.EX)
		w.agree()
	})
}

// TestReport_rebootDuringAFence: the machine has booted again and proves it while an agent runs,
// which is killed then. What the agent has asked the device for may still be done.
func TestReport_rebootDuringAFence(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		w.boot("n1").take("r", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Hang: true, Late: true})
		w.kill("n1")
		w.Await(time.Minute, "an agent to run", func() bool { return len(w.member("n1").Fence.Attempts) == 1 })
		began := time.Now()
		w.boot("n1")
		if took := time.Since(began); took < settle || took > 2*settle {
			t.Errorf("the node logged in after %v, want the settle time, %v", took, settle)
		}
	})
}
