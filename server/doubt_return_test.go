//go:build e2e

package server_test

import (
	"errors"
	"regexp"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// unfence makes n2 a machine without fence methods.
func (w *world) unfence() {
	w.t.Helper()
	w.Edit(func(s ccs.Source) (ccs.Source, error) {
		s.Nodes = regexp.MustCompile(`(?m)^  n2 .*$`).ReplaceAll(s.Nodes, []byte(`  unfenced = ["n2"]`))
		return s, nil
	})
	if err := w.applyFiles(); err != nil {
		w.t.Fatal(err)
	}
}

// The return of an expired node is lost, and with it the renewal of its lease.
func TestDoubt_LostReturnRestartsTheLease(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		w.unfence()
		held := w.bootIdle("n2", withPrograms()).leased().take("r", client.EX)
		next := w.bootIdle("n1", withPrograms()).leased().enqueue("r", client.EX)
		w.disconnect("n2")
		w.awaitState("n2", member.Expired, lease)
		time.Sleep(8 * time.Second)
		var renewed time.Time
		w.LoseEntries(func() {
			w.reconnect("n2")
			w.Await(lease/2, "a valid lock", func() bool { return held.Valid() == nil })
			renewed = time.Now()
			time.Sleep(5 * time.Second)
			w.disconnect("n2")
		})
		if took := next.granted(time.Hour).Sub(renewed); took < lease {
			t.Errorf("the lock has moved %v after a renewal", took)
		}
	})
}

// The end of the node's lease may be lost, so it cannot return. It is not fenced either, since its calls report its position.
func TestDoubt_ExpiredNodeWithLeasesIsNotFenced(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2, Settings: "fence_start_delay = 10"}, func(t *testing.T, w *world) {
		a, u := w.boot("n1"), w.bootIdle("n2", withPrograms()).leased()
		held := u.take("r", client.EX)
		term, index := w.position()
		w.disconnect("n2")
		w.awaitState("n2", member.Expired, lease)
		w.Blackout(time.Second, 0)
		w.reconnect("n2")
		w.AwaitMaster(time.Minute)
		_, err := gulmv1.NewCoreServiceClient(w.conn("n2", "lk1")).Login(t.Context(), &gulmv1.LoginRequest{
			Cluster: w.Config.Name, Node: "n2", BootId: w.member("n2").BootID, LoginId: []byte("0123456789abcdef"),
			Machine: &gulmv1.MachineSeen{Positions: []*gulmv1.LogPosition{{Term: term, Index: index}}},
		})
		if !errors.Is(gulmerr.FromStatus(err), client.ErrNotFenced) || held.Valid() == nil {
			t.Errorf("login: %v; the lock: %v", err, held.Valid())
		}
		a.startLock("x", client.EX).granted(2 * expiry)
		w.Await(expiry, "a final expiry", func() bool { return errors.Is(held.Valid(), client.ErrNodeExpired) })
		w.wantFenced()
	})
}

// A process may log out before its first heartbeat to the new master. Only a known position then accounts for its machine.
func TestDoubt_LogoutWithAPositionAccountsForTheMachine(t *testing.T) {
	for unknown, fenced := range map[bool][]string{false: nil, true: {"n2"}} {
		bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2, Settings: "fence_start_delay = 10"}, func(t *testing.T, w *world) {
			a, r := w.boot("n1"), w.login("n2", "lk1")
			term, index := w.position()
			w.Blackout(time.Second, 0)
			w.AwaitMaster(time.Minute)
			seen := &gulmv1.MachineSeen{Positions: []*gulmv1.LogPosition{{Term: term, Index: index}}, Unknown: unknown}
			logout := &gulmv1.LogoutRequest{Session: r.session, LoginId: r.loginID, Machine: seen}
			if _, err := gulmv1.NewCoreServiceClient(w.conn("n2", "lk1")).Logout(t.Context(), logout); err != nil {
				t.Fatal(err)
			}
			a.startLock("x", client.EX).granted(time.Hour)
			w.wantFenced(fenced...)
		})
	}
}
