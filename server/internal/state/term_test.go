package state_test

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// TestBeginTerm: terms only grow, and each has one master. Its limits are in force.
func TestBeginTerm(t *testing.T) {
	c := newCluster(t, state.Limits{})
	for _, step := range []struct {
		term   uint64
		server string
		why    reason.Reason
	}{
		{1, "s1", reason.None}, // again
		{1, "s2", reason.StaleTerm},
		{0, "s1", reason.StaleTerm},
		{5, "s2", reason.None},
		{5, "s1", reason.StaleTerm},
		{4, "s2", reason.StaleTerm},
		{5, "s2", reason.None},
	} {
		type office struct {
			term   uint64
			master string
			limits state.Limits
		}
		want := office{c.Term(), c.Master(), c.Limits()}
		limits := state.Limits{Sessions: step.term, Locks: 7}
		if step.why == reason.None {
			want = office{step.term, step.server, limits}
		}
		r := c.do(state.BeginTerm{Term: step.term, Server: step.server, Limits: limits})
		if got := (office{c.Term(), c.Master(), c.Limits()}); r.Reason != step.why || got != want {
			t.Errorf("term %d of %s: %v and %+v, want %v and %+v", step.term, step.server, r.Reason, got, step.why, want)
		}
	}
	if r := state.New().Apply(1, 0, state.BeginTerm{Server: "s1"}); r.Reason != reason.StaleTerm {
		t.Errorf("term 0, which is before any other: %v", r.Reason)
	}
}

// TestTerm_staleDecisions: commands that expire a node or are about its fence are refused,
// without a trace, unless they carry the present term.
func TestTerm_staleDecisions(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.ask(c.enter("alive"), lockOn("r", lock.PR))
	c.ask(c.enter("failed"), lockOn("q", lock.PR))
	c.expire("failed")
	c.must(state.BeginTerm{Term: 3, Server: "s3"})
	alive, failed := c.id("alive"), c.id("failed")
	commands := func(term uint64) []state.Command {
		return []state.Command{
			state.FenceBegin{Term: term, NodeID: failed},
			state.FenceAttempted{Term: term, NodeID: failed, Attempt: member.Attempt{Method: "m"}},
			state.FenceStarted{Term: term, NodeID: failed, Method: "m"},
			state.FenceSeen{Term: term, Node: "alive", Outlets: []member.Outlet{{Device: "d", Power: "on"}}},
			state.Expire{Term: term, NodeID: alive, Seen: ^uint64(0)},
			state.FenceSucceeded{Term: term, NodeID: failed},
			state.FenceAcknowledged{Term: term, NodeID: alive},
		}
	}

	for _, term := range []uint64{0, 1, 2, 4, ^uint64(0)} {
		for _, command := range commands(term) {
			before := pictureOf(c.State)
			r := c.do(command)
			after := pictureOf(c.State)
			after.Image.Index = before.Image.Index
			after.Image.Digest = before.Image.Digest
			if want := (state.Result{Reason: reason.StaleTerm}); !reflect.DeepEqual(r, want) || !reflect.DeepEqual(before, after) {
				t.Errorf("%T of term %d: %+v\n%s", command, term, r, cmp.Diff(before, after))
			}
		}
	}
	for _, command := range commands(3) {
		if r := c.do(command); r.Reason != reason.None || r.Node == "" {
			t.Errorf("%T of the present term: %+v", command, r)
		}
	}
}

// TestLimits_NodeLeavesOthersTheirShare: a node that takes all sessions and lockspaces it can
// get leaves a quarter for others, and they get them.
func TestLimits_NodeLeavesOthersTheirShare(t *testing.T) {
	c := newCluster(t, state.Limits{Lockspaces: 20, Sessions: 20})
	greedy, modest := c.enter("a"), c.enter("b")
	spaces := func(session uint64) (n int) {
		for i := range 30 {
			r := c.ask(session, state.Request{Op: state.OpJoin, Name: fmt.Appendf(nil, "%d/%d", session, i)})
			if r.Reason != reason.None {
				if r.Reason != reason.NodeShare && r.Reason != reason.MaxLockspaces {
					t.Errorf("lockspace %d: %v", i, r.Reason)
				}
				return n
			}
			n++
		}
		return n
	}
	if a, b := spaces(greedy), spaces(modest); a != 14 || b != 5 {
		t.Errorf("the greedy node has %d lockspaces, the other one %d", a, b)
	}

	sessions := func(node string) (n int) {
		for i := range 30 {
			r := c.do(login(node, "boot1", byte(10+i)))
			if r.Reason != reason.None {
				return n
			}
			n++
		}
		return n
	}
	if a, b := sessions("a"), sessions("b"); a != 13 || b != 5 {
		t.Errorf("the greedy node gets %d more sessions, the other one %d", a, b)
	}
}

// TestLimits: of locks, resources, lockspaces and sessions, as the master of the term says,
// also after a snapshot.
func TestLimits(t *testing.T) {
	c := newCluster(t, state.Limits{Locks: 2, Resources: 1, Lockspaces: 1, Sessions: 2})
	a := c.enter("a")
	c.enter("b")
	if r := c.do(login("c", "boot", 1)); r.Reason != reason.MaxSessions {
		t.Errorf("third session: %v", r.Reason)
	}

	another, second, third := lockOn("q", lock.PR), lockOn("r", lock.PR), lockOn("r", lock.PR)
	another.Lock, second.Lock, third.Lock = 2, 2, 3
	for _, step := range []struct {
		request state.Request
		why     reason.Reason
	}{
		{state.Request{Op: state.OpJoin, Name: []byte("other")}, reason.MaxLockspaces},
		{lockOn("r", lock.PR), reason.None},
		{another, reason.MaxResources},
		{second, reason.None},
		{third, reason.MaxLocks},
	} {
		if got := c.ask(a, step.request); got.Reason != step.why {
			t.Errorf("%+v: %v, want %v", step.request, got.Reason, step.why)
		}
	}

	again, err := reread(c.State)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []*state.State{c.State, again} {
		d := &cluster{t, s, c.next}
		if got := d.ask(a, third); got.Reason != reason.MaxLocks {
			t.Errorf("at the limit: %+v", got)
		}
		d.must(state.BeginTerm{Term: 2, Server: "s2", Limits: state.Limits{Locks: 3}})
		d.must(login("c", "boot", 1))
		if got := d.ask(a, third); got.Outcome != lock.Granted {
			t.Errorf("under a higher limit: %+v", got)
		}
	}
}

// TestApply_unknown: a command, or an operation, that does not exist is refused.
func TestApply_unknown(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a := c.enter("a")
	if r := c.do(nil); r.Reason != reason.Invalid {
		t.Errorf("no command: %+v", r)
	}
	for _, op := range []state.Op{0, state.OpInUse + 1, state.OpDrop + 1, state.OpWithdraw + 1, 255} {
		if got := c.ask(a, state.Request{Op: op}); got.Reason != reason.Invalid {
			t.Errorf("operation %d: %+v", op, got)
		}
	}
}
