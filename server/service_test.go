//go:build e2e

package server_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func unimportant(c *client.Config) { c.Unimportant, c.Process = true, "watcher" }

func locked(c *client.Config) { c.Locked, c.Process = true, "mount" }

// pair boots n1 with two processes, the second changed.
func (w *world) pair(change ...func(*client.Config)) (first, second *client.Node) {
	w.t.Helper()
	ready := make(chan error, 1)
	w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
		var err error
		if first, err = boot.Dial(ctx); err == nil {
			second, err = boot.Dial(ctx, change...)
		}
		ready <- err
		<-ctx.Done()
	})
	if err := <-ready; err != nil {
		w.t.Fatal(err)
	}
	return first, second
}

// sessions returns how many sessions a node has.
func (w *world) sessions(node string) (n int) {
	w.view(w.Master(), func(s *state.State) {
		for _, x := range s.Members().Sessions() {
			if x.Node == node {
				n++
			}
		}
	})
	return n
}

// TestService_UnimportantEndsAlone: a watcher that crashes ends its own session
// only: no other session gets an event and no node is fenced. If it was the
// node's only session, the node is expired without a fence.
func TestService_UnimportantEndsAlone(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		first, second := w.pair(unimportant)
		only := w.boot("n2", unimportant, func(c *client.Config) { c.Process = "alone" })
		if err := only.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, n := range w.status(w.Master()).GetNodes() {
			for _, s := range n.GetSessions() {
				if s.GetUnimportant() == (s.GetProcess() == "sim") {
					t.Errorf("%s: %v", n.GetName(), s)
				}
			}
		}
		_ = second.Close()
		_ = only.node.Close()
		w.Await(time.Minute, "one session less", func() bool { return w.sessions("n1") == 1 && w.sessions("n2") == 0 })
		time.Sleep(10 * expiry)
		if s := first.State(); s != client.StateSafe || len(w.Power.Calls()) > 0 {
			t.Errorf("the important one is %v; fences: %v", s, w.Power.Calls())
		}
		if n1, n2 := w.historyOf("n1"), w.historyOf("n2"); n1 != "node_logged_in" || n2 != "node_logged_in node_expired leases_ended" {
			t.Errorf("events of n1: %s; of n2: %s", n1, n2)
		}
		if c := w.status(w.Master()).GetCounters()["sessions_ended"]; c != 1 {
			t.Errorf("%d sessions ended", c)
		}
	})
}

// TestService_UnimportantWithALockspaceFailsTheNode: once a watcher has joined a
// lockspace that needs a fence, its silence fails the node, and the node's other
// session is told in time.
func TestService_UnimportantWithALockspaceFailsTheNode(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		first, second := w.pair(unimportant)
		if _, err := second.Join(t.Context(), "fs", client.JoinOptions{}); err != nil {
			t.Fatal(err)
		}
		w.logs.on(func(e entry) {
			if e.is("node expired") && first.State() < client.StateLost {
				t.Errorf("the sibling was %v when its node was expired", first.State())
			}
		})
		_ = second.Close()
		w.awaitState("n1", member.Fenced, time.Minute)
	})
}

func TestShutdown_ForcedReportsTheLogout(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		master := w.Master()
		standbys := w.others(master)
		force := func(server string) string {
			reply, err := w.admin(server).Shutdown(t.Context(), &gulmv1.ShutdownRequest{Force: true})
			if err != nil {
				t.Fatal(err)
			}
			return reply.GetLogoutError()
		}
		if why := force(standbys[0]); why != "" {
			t.Errorf("with a master: %s", why)
		}
		w.KillServer(standbys[0])
		w.KillServer(master)
		if force(standbys[1]) == "" {
			t.Error("a logout without a master")
		}
	})
}

// TestService_LockedBlocksShutdown: a locked service blocks a shutdown that would
// cost the quorum, and the refusal names it; force overrides, which is logged.
func TestService_LockedBlocksShutdown(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		w.boot("n1", locked)
		w.boot("n2")
		ctx := t.Context()
		first := w.others(w.Master())[0]
		if err := w.ShutdownServer(ctx, first, false); err != nil {
			t.Fatalf("with a quorum left: %v", err)
		}
		time.Sleep(2 * expiry)
		second := w.Master()
		_, err := w.admin(second).Shutdown(ctx, &gulmv1.ShutdownRequest{})
		if !is(err, gulmerr.ErrLastQuorum) || !strings.Contains(err.Error(), "n1: mount (session") || strings.Contains(err.Error(), "n2") {
			t.Errorf("shutdown: %v", err)
		}
		if _, err := w.admin(second).Shutdown(ctx, &gulmv1.ShutdownRequest{Force: true}); err != nil {
			t.Errorf("by force: %v", err)
		}
		if log := w.logs.find("server logs out by force", "peer="+second); len(log) != 1 || !strings.Contains(log[0].Attrs["reason"], "mount") {
			t.Errorf("audit: %v", log)
		}
	})
}

// TestService_CleanLogoutReleasesEverythingWithoutAFence for every kind of service.
func TestService_CleanLogoutReleasesEverythingWithoutAFence(t *testing.T) {
	for _, kind := range []func(*client.Config){func(*client.Config) {}, unimportant, locked, inContainer} {
		bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
			n1, n2 := w.boot("n1", kind), w.boot("n2")
			n1.take("r", client.EX)
			x := n2.enqueue("r", client.EX)
			if err := n1.node.Logout(t.Context()); err != nil {
				t.Fatal(err)
			}
			x.granted(time.Second)
			time.Sleep(shorter(10 * expiry))
			w.checkNoneExpired()
			if n := w.member("n1"); n.State != member.LoggedOut {
				t.Errorf("n1 is %v", n.State)
			}
		})
	}
}

// TestForceExpire_StopsAcks: once the expiry is decided no heartbeat of the node is
// acknowledged, though it continues to send them; operator and reason are recorded.
func TestForceExpire_StopsAcks(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		n1 := w.boot("n1")
		n1.take("r", client.EX)
		master := w.Master()
		for _, s := range w.others(master) { // the decision takes a while
			w.Net.SetDelay(master, s, 100*time.Millisecond, 0)
			w.Net.SetDelay(s, master, 100*time.Millisecond, 0)
		}
		time.Sleep(expiry)
		w.Power.Set("n1", fencetest.Behaviour{Delay: expiry})
		var decided time.Time
		w.logs.on(func(e entry) {
			if e.is("node expired", "node=n1") {
				decided = e.At
			}
		})
		_, err := w.admin(master).ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: "n1", Operator: "carol", Reason: "stuck in D"})
		if err != nil {
			t.Fatal(err)
		}
		w.Await(expiry, "n1 to be told", func() bool { return len(n1.received(client.EventExpired)) == 1 })
		if at := n1.received(client.EventExpired)[0].At; at.Sub(decided) > time.Second || !errors.Is(n1.node.Err(), client.ErrNodeExpired) {
			t.Errorf("told %v after the decision: %v", at.Sub(decided), n1.node.Err())
		}
		w.awaitState("n1", member.Fenced, time.Minute)
		if f := w.member("n1").Fence; f.Operator != "carol" || f.Reason != "forced: stuck in D" {
			t.Errorf("record: %+v", f)
		}
		if w.status(master).GetCounters()["nodes_force_expired"] != 1 {
			t.Error("not counted")
		}
	})
}
