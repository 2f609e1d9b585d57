//go:build e2e

package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// TestRemoveNode: a node leaves the configuration only when nothing of it is left, and then it is
// forgotten.
func TestRemoveNode(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		section := nodeSection("n1", "127.0.2.1")
		refused := func(when, why string) {
			t.Helper()
			req := w.edited(section, "")
			_, err := w.apply(req)
			if err == nil || !strings.Contains(err.Error(), "nodes/n1: node n1 cannot be removed: "+why) {
				t.Errorf("%s: %v", when, err)
			}
			req.DryRun = true
			if reply, err := w.apply(req); err != nil || !strings.Contains(reply.GetChanges()[0].GetRefusal(), why) {
				t.Errorf("dry run while %s: %v, %v", when, reply, err)
			}
		}
		w.boot("n1").take("r", client.EX)
		refused("logged in", "it is logged in")

		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		w.Node("n1").Kill()
		w.awaitState("n1", member.Expired, time.Minute)
		refused("expired", "it is expired")
		w.Power.Set("n1", fencetest.Behaviour{})
		w.awaitState("n1", member.Fenced, 5*time.Minute)

		before := w.member("n1")
		if reply := w.configure(section, ""); reply.GetVersion() != 2 {
			t.Errorf("the answer is %v", reply)
		}
		w.view(w.Master(), func(s *state.State) {
			if n, known := s.Members().Node("n1"); known {
				t.Errorf("still known: %+v", n)
			}
		})
		time.Sleep(time.Second) // the master counts missing nodes regularly
		st := w.status(w.Master())
		if text := fmt.Sprint(st.GetNodes(), st.GetBreaker(), st.GetWaitingFor()); strings.Contains(text, "n1") {
			t.Errorf("the status still has it: %v", text)
		}

		// Nothing that is late can be taken for the new node.
		w.configure("nodes {\n", "nodes {\n"+section)
		w.boot("n1")
		if now := w.member("n1"); now.Incarnation <= before.Incarnation || now.Number <= before.Number {
			t.Errorf("incarnation %d and number %d after %d and %d", now.Incarnation, now.Number, before.Incarnation, before.Number)
		}
		w.agree()
	})
}

// TestRemoveNode_Orphan: a lock that stays after the logout keeps its node, whose next login may
// want it.
func TestRemoveNode_Orphan(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		u := w.boot("n1")
		if _, err := u.Lock(t.Context(), "r", client.EX, client.Persistent); err != nil {
			t.Fatal(err)
		}
		if err := u.node.Logout(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := w.apply(w.edited(nodeSection("n1", "127.0.2.1"), "")); err == nil || !strings.Contains(err.Error(), "left locks") {
			t.Errorf("it can be removed: %v", err)
		}
	})
}

// TestRemoveNode_LoginUnderWay: a login that was checked before the node was removed, and comes
// into the log after that, would leave a node with locks that nothing could fence.
func TestRemoveNode_LoginUnderWay(t *testing.T) {
	s := state.New()
	index := uint64(0)
	apply := func(c state.Command) state.Result {
		index++
		return s.Apply(index, 1, c)
	}
	configure := func(version uint64, removed ...string) {
		t.Helper()
		result := apply(state.Configure{Term: 1, Configuration: state.Configuration{
			Version: version, Files: []byte{1}, Servers: []string{"lk1"}, Removed: removed,
		}})
		if result.Reason != reason.None {
			t.Fatalf("version %d: %v", version, result.Reason)
		}
	}
	login := func(version uint64) reason.Reason {
		return apply(state.Login{Configuration: version, LoginRequest: member.LoginRequest{Node: "n1", BootID: "b", LoginID: member.LoginID{1}}}).Reason
	}
	apply(state.BeginTerm{Term: 1, Server: "lk1"})
	configure(1)
	configure(2, "n1")
	if why := login(1); why != reason.UnknownNode {
		t.Errorf("a node that was removed meanwhile: %v", why)
	}
	configure(3) // has it again
	if why := login(3); why != reason.None {
		t.Errorf("a node that was added again: %v", why)
	}
}
