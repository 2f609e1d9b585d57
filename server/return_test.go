//go:build e2e

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/internal/state/member"
)

// TestServers_ReturnAfterLateAttemptLogsInLater: the return of a standby ends its fence, but a failed attempt may still
// take effect, so its login is blocked at first. The master stops fencing it and lets it in afterwards, although no other
// node changes.
func TestServers_ReturnAfterLateAttemptLogsInLater(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		time.Sleep(time.Minute) // the first rehearsals of the fence devices are over
		standby := w.others(w.Master())[0]
		w.Power.Set(standby, fencetest.Behaviour{Fail: -1, Late: true})
		w.Net.Partition([]string{standby}, w.others(standby))
		w.Await(time.Minute, "a failed fence", func() bool { return len(w.logs.find("node is not fenced, its locks stay retained")) > 0 })
		w.Net.HealAll()
		w.awaitState(standby, member.Fenced, time.Minute)
		if !w.member(standby).Ledger.Held {
			t.Fatal("its login is not blocked, so nothing is shown")
		}

		failures := len(w.logs.find("node is not fenced, its locks stay retained"))
		w.awaitState(standby, member.LoggedIn, 2*time.Minute)
		if more := w.logs.find("node is not fenced, its locks stay retained")[failures:]; len(more) > 0 {
			t.Errorf("the master went on fencing: %v", more)
		}
	})
}
