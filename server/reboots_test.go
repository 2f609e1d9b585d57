//go:build e2e

package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

func TestDiagnosis_FenceMethodDoesNotReboot(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Proves: "access"}, func(t *testing.T, w *world) {
		w.boot("n1")
		time.Sleep(expiry)
		w.checkShown(diagnosis.KindFenceNoReboot, diagnosis.Warning)
		if said := fmt.Sprint(w.status(w.Master()).GetWaits()); !strings.Contains(said, "of node n1") {
			t.Errorf("status says %q", said)
		}
		if again := fmt.Sprint(w.status(w.Master()).GetConfigurationWarnings()); strings.Contains(again, "does not reboot") {
			t.Errorf("status repeats the problem: %s", again)
		}
	})
	bubble(t, gulmtest.ClusterOptions{Proves: "access", Servers: 1}, func(_ *testing.T, w *world) {
		w.boot("n1")
		w.awaitWell()
	})
}

// TestS2_FenceOutwaitsReopen: a rebooted node fails while its port may be reopening. The port still reports off, but
// an on may be on its way. Once the port has reported on, a fence does not wait.
func TestS2_FenceOutwaitsReopen(t *testing.T) {
	for _, reopened := range []bool{false, true} {
		bubble(t, gulmtest.ClusterOptions{Servers: fewServers, Proves: "access"}, func(t *testing.T, w *world) {
			w.Power.Set("n1", fencetest.Behaviour{Access: true})
			w.boot("n1", bootID("first"))
			time.Sleep(2 * firstRehearse)
			w.kill("n1")
			w.awaitState("n1", member.Fenced, time.Minute)
			w.boot("n1", bootID("second"))
			if reopened {
				time.Sleep(2 * firstRehearse)
			}

			killed := time.Now()
			w.Node("n1").Kill()
			w.awaitState("n1", member.Fenced, 5*time.Minute)
			if took := time.Since(killed); (took < time.Minute+settle) != reopened || reopened && took > 2*expiry {
				t.Errorf("reopened: %t, fenced after %v", reopened, took)
			}
		})
	}
}
