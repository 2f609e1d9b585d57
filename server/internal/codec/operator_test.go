package codec

import (
	"bytes"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// operatorState is a state in which all kinds of retained entries wait for an operator, and in
// which an operator has acknowledged one failure after its fence.
func operatorState(t *testing.T) *state.State {
	t.Helper()
	s := state.New()
	apply := func(c state.Command) state.Result {
		t.Helper()
		r := s.Apply(s.Index()+1, 1_700_000_000_000, c)
		if r.Reason != reason.None {
			t.Fatalf("%+v: %v", c, r.Reason)
		}
		return r
	}
	sessions := map[string]uint64{}
	ask := func(node string, req state.Request) {
		t.Helper()
		req.Seq, req.Lockspace = s.Applied(sessions[node])+1, 1
		r := apply(&state.Batch{Groups: []state.Group{{Session: sessions[node], Confirmed: req.Seq - 1, Requests: []state.Request{req}}}})
		if p := r.Replies[0]; p.Reason != reason.None {
			t.Fatalf("%+v: %v", req, p.Reason)
		}
	}
	id := func(node string) member.NodeID { return member.NodeID{Node: node, Incarnation: 1} }
	gone := func(node string) {
		t.Helper()
		apply(state.Expire{Term: 1, NodeID: id(node), Seen: s.Index(), Reason: "silent"})
		apply(state.FenceSucceeded{Term: 1, NodeID: id(node), By: "m/d"})
	}
	apply(state.BeginTerm{Term: 1, Server: "s1"})
	for _, node := range []string{"a", "b", "c", "d"} {
		r := apply(state.Login{LoginRequest: member.LoginRequest{Node: node, BootID: "boot", LoginID: member.LoginID{1}, Process: "fs"}})
		sessions[node] = r.Login.Number
		ask(node, state.Request{Op: state.OpJoin, Name: []byte("gfs"), Policy: retained.PolicyManual})
	}
	ask("d", state.Request{Op: state.OpLock, Lock: 1, Name: []byte("given"), Mode: lock.EX})
	ask("d", state.Request{Op: state.OpWithdraw, Name: []byte("given")})
	ask("d", state.Request{Op: state.OpLock, Lock: 2, Name: []byte("died with"), Mode: lock.PR})
	gone("d")
	ask("a", state.Request{Op: state.OpMount, Journals: 3})
	ask("a", state.Request{Op: state.OpMounted})
	for _, node := range []string{"b", "c"} {
		ask(node, state.Request{Op: state.OpMount, Journals: 3})
		ask(node, state.Request{Op: state.OpLock, Lock: 1, Name: []byte(node), Mode: lock.EX})
	}
	gone("b")
	apply(state.FenceAcknowledged{Term: 1, NodeID: id("b"), Operator: "alice"})
	gone("a") // which replays what b left
	return s
}

// TestSnapshot_operator: what waits for an operator does so after a snapshot, too.
func TestSnapshot_operator(t *testing.T) {
	s := operatorState(t)
	restored, err := ReadSnapshot(bytes.NewReader(written(t, s)))
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []*state.State{s, restored} {
		if b, _ := x.Members().Node("b"); b.Fence.AcknowledgedBy != "alice" {
			t.Errorf("the failure of b was acknowledged by %q", b.Fence.AcknowledgedBy)
		}
		blocked := map[string]int{}
		for _, e := range x.Retained().All() {
			if e.Until&retained.Operator != 0 {
				blocked[e.Node]++
			}
		}
		if blocked["a"] != 2 || blocked["b"] != 0 || blocked["d"] == 0 { // a had a journal and was replaying another
			t.Errorf("entries that wait for an operator: %v of %+v", blocked, x.Retained().All())
		}
		for node, want := range map[string]uint64{"a": 0, "b": 0, "c": 0, "d": 2} {
			if got := x.RetainedBy(node, retained.Operator); got != want {
				t.Errorf("%d locks of %s wait for an operator, want %d", got, node, want)
			}
		}
		if err := x.Check(); err != nil {
			t.Error(err)
		}
	}
}
