//go:build e2e

package server_test

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// restartServers is a start of the whole cluster, as far as the lock servers can tell.
func (w *world) restartServers() {
	for _, s := range w.servers() {
		w.KillServer(s)
	}
	time.Sleep(time.Second)
	w.StartAll()
	w.AwaitMaster(time.Minute)
}

// n1 outlasts the start and sends only heartbeats. It dies with a master, so the next one never hears it. n2 stays off.
func TestStart_heardNodeIsNotAwaitedInALaterTerm(t *testing.T) {
	for _, failovers := range []int{1, 3} {
		t.Run(fmt.Sprint(failovers, " failovers"), func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
				w.boot("n1").take("a", client.EX)
				w.boot("n2").take("b", client.EX)
				w.Node("n2").Kill()
				w.restartServers()
				time.Sleep(expiry)

				w.Node("n1").Kill()
				for range failovers {
					old := w.Master()
					w.KillServer(old)
					w.AwaitMaster(time.Minute)
					w.StartServer(old)
					time.Sleep(expiry / 3)
				}
				w.awaitState("n1", member.Fenced, 3*expiry)
				time.Sleep(10 * expiry)
				if n := w.member("n2"); n.State != member.LoggedIn {
					t.Errorf("n2, which was never heard, is %v", n.State)
				}
			})
		})
	}
}

func TestStart_heardNodeIsAwaitedAfterTheNextPowerFailure(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1").take("a", client.EX)
		w.restartServers()
		time.Sleep(expiry)

		w.cutAllPower()
		w.StartAll()
		w.AwaitMaster(time.Minute)
		time.Sleep(3 * expiry)
		w.KillServer(w.Master())
		w.AwaitMaster(time.Minute)
		time.Sleep(10 * expiry)
		w.checkNoneExpired()
	})
}
