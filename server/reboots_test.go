package server_test

import (
	"strings"
	"testing"
	"time"

	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
)

func TestDiagnosis_FenceMethodDoesNotReboot(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Proves: "access"}, func(t *testing.T, w *world) {
		w.boot("n1")
		time.Sleep(expiry)
		w.checkShown(diagnosis.KindFenceNoReboot, diagnosis.Warning)
		if said := strings.Join(w.status(w.Master()).GetWaitingFor(), "\n"); !strings.Contains(said, "of node n1") {
			t.Errorf("status says %q", said)
		}
	})
	bubble(t, gulmtest.ClusterOptions{Proves: "access", Servers: 1}, func(_ *testing.T, w *world) {
		w.boot("n1")
		w.awaitWell()
	})
}
