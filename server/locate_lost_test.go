//go:build e2e

package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/master"
)

// locateLost asks a server as a node does that misses the master.
func (w *world) locateLost(server string) *gulmv1.LocateReply {
	w.t.Helper()
	reply, err := w.core(server).Locate(w.t.Context(), &gulmv1.LocateRequest{Lost: true})
	if err != nil {
		w.t.Fatal(err)
	}
	return reply
}

// No probe has met the fault yet. The master needs no connection to itself.
func TestLocate_StandbyOffersToForwardOnlyIfTheMasterAnswersNow(t *testing.T) {
	for _, refused := range []bool{false, true} {
		bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			time.Sleep(expiry)
			leader := w.Master()
			standby := w.others(leader)[0]
			if refused {
				for _, from := range []string{standby, leader} {
					w.Net.BlockPort(from, leader+":40040", gulmtest.Reset)
					w.Net.DropConnections(from, leader+":40040", gulmtest.Reset)
				}
			}
			for server, want := range map[string]bool{standby: refused, leader: false} {
				if reply := w.locateLost(server); reply.GetMaster().GetName() != leader || reply.GetCannotForward() != want {
					t.Errorf("%s refuses connections: %v; %s answers %v", leader, refused, server, reply)
				}
			}
		})
	}
}

// The second question arrives while the standby's call for the first is under way, and sees that call end.
func TestLocate_StandbyTakesNoLateAnswerForAQuickOne(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		time.Sleep(expiry)
		leader := w.Master()
		standby := w.others(leader)[0]
		if reply := w.locateLost(standby); reply.GetCannotForward() {
			t.Fatalf("on a fast link %s answers %v", standby, reply)
		}
		w.Net.BlockPort(standby, leader+":40040")
		w.Net.DropConnections(standby, leader+":40040", gulmtest.Reset)
		synctest.Wait()
		time.AfterFunc(master.LocateHold(w.Config)*3/2, w.Net.UnblockPorts)
		for _, question := range []string{"first", "second"} {
			if reply := w.locateLost(standby); reply.GetMaster().GetName() != leader || !reply.GetCannotForward() {
				t.Errorf("the %s answer during a slow call is %v", question, reply)
			}
		}
	})
}

func TestLocate_WaitsBrieflyForAMasterOnlyIfTheCallerMissesIt(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		lone := w.others(w.Master())[0]
		for _, server := range w.others(lone) {
			w.KillServer(server)
		}
		time.Sleep(2 * expiry)
		for _, lost := range []bool{false, true} {
			began := time.Now()
			_, err := w.core(lone).Locate(t.Context(), &gulmv1.LocateRequest{Lost: lost})
			if took := time.Since(began); err != nil || (took >= master.LocateHold(w.Config)) != lost {
				t.Errorf("the caller misses the master: %v; the answer takes %v: %v", lost, took, err)
			}
		}
	})
}
