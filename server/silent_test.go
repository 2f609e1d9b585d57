//go:build e2e

package server_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// historyOf returns the kinds of a node's events.
func (w *world) historyOf(node string) string {
	var kinds []string
	w.view(w.Master(), func(s *state.State) {
		for _, e := range s.Events() {
			if e.Node == node {
				kinds = append(kinds, e.Kind.String())
			}
		}
	})
	return strings.Join(kinds, " ")
}

// leaveOrphan lets a process of a node take the persistent lock "r" in the lockspace of boot, and log out.
func (w *world) leaveOrphan(node string) {
	w.t.Helper()
	process := w.login(node, w.Master(), func(r *gulmv1.LoginRequest) { r.BootId = cmp.Or(w.member(node).BootID, r.GetBootId()) })
	process.attach(0)
	process.do(&gulmv1.Request{
		Op: gulmv1.Op_OP_LOCK, Lock: 1, Lockspace: process.join(), Name: []byte("r"), Mode: gulmv1.Mode_MODE_EX, Flags: uint32(client.Persistent),
	})
	if _, err := w.core(w.Master()).Logout(w.t.Context(), &gulmv1.LogoutRequest{Session: process.session, LoginId: process.loginID}); err != nil {
		w.t.Fatal(err)
	}
}

func TestSilent_DeadMachineWithOrphansIsFenced(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		w.bootIdle("n1", withPrograms())
		w.leaveOrphan("n1")
		next := w.boot("n2").enqueue("r", client.EX)
		time.Sleep(2 * expiry)
		if next.answered() {
			t.Fatal("the orphan blocks nothing")
		}
		w.disconnect("n1")
		next.granted(time.Minute)
		if got := w.historyOf("n1"); !strings.HasPrefix(got, "node_logged_in node_expired node_fenced") {
			t.Errorf("events: %s", got)
		}
	})
}

func TestSilent_AckReleasesTheOrphansOfALoggedOutNode(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.leaveOrphan("n1")
		next := w.boot("n2").enqueue("r", client.EX)
		w.checkShown(diagnosis.KindLeftLocks, diagnosis.Warning)
		found, err := w.locks(&gulmv1.LocksRequest{})
		if err != nil || !slices.ContainsFunc(found[0].GetLocks(), func(l *gulmv1.Lock) bool {
			return l.GetRetained() && strings.Contains(l.GetHeldFor(), "gulm_tool ack n1")
		}) {
			t.Errorf("locks: %v, %v", found, err)
		}
		if _, err := w.admin(w.Master()).AcknowledgeFence(t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "n1", Operator: "alice"}); err != nil {
			t.Fatal(err)
		}
		next.granted(time.Second)
		w.awaitWell()
	})
}

func TestSilent_LeaseRunsAcrossFailovers(t *testing.T) {
	bubble(t, leasesOnly(3, 2), func(t *testing.T, w *world) {
		w.bootIdle("n1", withPrograms()).leased().take("r", client.EX)
		next := w.bootIdle("n2", withPrograms()).leased().enqueue("r", client.EX)
		w.disconnect("n1")
		time.Sleep(expiry / 2)
		last := w.lastSign("n1")
		for range 2 {
			time.Sleep(lease / 3)
			master := w.Master()
			w.KillServer(master)
			w.AwaitMaster(time.Minute)
			w.StartServer(master)
		}
		if problems := fmt.Sprint(w.Diagnose().All(time.Now())); !strings.Contains(problems, "s left") {
			t.Errorf("status shows no time: %s", problems)
		}
		if took := next.granted(2 * lease).Sub(last); took < lease || took > lease+lease/2 {
			t.Errorf("granted after %v", took)
		}
		if got := w.historyOf("n1"); got != "node_logged_in node_expired leases_ended" {
			t.Errorf("events: %s", got)
		}
	})
}

func TestSilent_ReturnToAnotherMasterRenewsTheLease(t *testing.T) {
	bubble(t, leasesOnly(3, 2), func(t *testing.T, w *world) {
		u := w.bootIdle("n1", withPrograms()).leased()
		held := u.take("r", client.EX)
		next := w.bootIdle("n2", withPrograms()).leased().enqueue("r", client.EX)
		w.disconnect("n1")
		w.awaitState("n1", member.Expired, lease)
		w.KillServer(w.Master())
		w.AwaitMaster(time.Minute)
		w.reconnect("n1")
		w.Await(lease/2, "a valid lock", func() bool { return held.Valid() == nil })
		u.take("another", client.EX)

		cut := time.Now()
		w.disconnect("n1")
		if took := next.granted(2 * lease).Sub(cut); took < lease-expiry/2 {
			t.Errorf("granted after %v", took)
		}
		w.reconnect("n1")
		w.Await(lease, "the end of the session", func() bool { return u.node.State() == client.StateExpired })
		w.agree()
	})
}
