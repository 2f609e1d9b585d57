//go:build e2e

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// TestReconfigure_DuringFenceAttempt: a correction that is applied while an agent still runs with the old configuration
// is tried as soon as that agent has failed, without the pause between rounds.
func TestReconfigure_DuringFenceAttempt(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		const agentRuns = 2 * time.Second
		w.boot("n1").take("r", client.EX)
		w.Power.Set("n1", fencetest.Behaviour{Delay: agentRuns, Fail: 3})
		w.Node("n1").Kill()
		w.Await(2*time.Minute, "the third round, before a pause of 20 s", func() bool { return len(w.logs.find("fence begins")) == 3 })
		w.configure(`agent = "fence_sim"`, `agent = "fence_sim" passwd = "corrected"`)
		if failed := w.logs.find("node is not fenced, its locks stay retained"); len(failed) != 2 {
			t.Fatalf("%d rounds had failed when the change was applied, want 2", len(failed))
		}
		w.awaitState("n1", member.Fenced, 2*agentRuns+time.Second)
	})
}
