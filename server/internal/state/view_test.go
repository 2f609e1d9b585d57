package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

func (c *cluster) confirmPhase(session uint64) {
	c.Helper()
	v := c.Views().View(1)
	c.expect(session, state.Request{Op: state.OpConfirmView, View: v.Number, Phase: v.Phase}, reason.None)
}

func TestView_NeedsJoinedFenceLockspace(t *testing.T) {
	c, enter := newCluster(t, state.Limits{}), state.Request{Op: state.OpEnterView}
	session := c.must(login("a", "boot1", 1)).Login.Number
	c.expect(session, enter, reason.NoLockspace)
	c.expect(session, joinLeased(), reason.None)
	c.expect(session, enter, reason.NoProof)
}

func TestView_MemberCannotLeaveUnnoticed(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, b := c.enter("a"), c.enter("b")
	c.expect(a, state.Request{Op: state.OpEnterView}, reason.None)
	c.expect(b, state.Request{Op: state.OpEnterView}, reason.None)
	c.confirmPhase(a)
	c.expect(a, state.Request{Op: state.OpLeave}, reason.InUse)
	c.rejects(state.Logout{Session: a}, reason.InUse)
	c.must(state.Logout{Session: a, Ended: true})
	c.confirmPhase(b)
	if gone := c.Views().View(1).Gone; len(gone) != 1 {
		t.Errorf("members to recover: %+v", gone)
	}
}

// The process may run until the power is off, so the other members must not continue without it.
func TestView_MemberBlocksShutdown(t *testing.T) {
	for level, want := range map[uint32]reason.Reason{4: reason.None, 5: reason.InUse} {
		c, req := raisedTo(t, level), login("a", "boot1", 2)
		req.Program = member.Program{Daemon: c.enter("a"), OnEnd: member.FenceNode}
		session, shutdown := c.must(req).Login.Number, state.Logout{Session: req.Program.Daemon, Shutdown: true}
		c.expect(session, state.Request{Op: state.OpJoin, Name: []byte(c.Locks().Space(1).Name)}, reason.None)
		c.expect(session, state.Request{Op: state.OpEnterView}, reason.None)
		if got := c.apply(shutdown).Reason; got != want {
			t.Fatalf("level %d: the shutdown ends with %v, want %v", level, got, want)
		}
		if want == reason.InUse {
			c.expect(session, state.Request{Op: state.OpLeaveView}, reason.None)
			c.must(shutdown)
		}
	}
}

func TestView_WaitsForEndOfDoubt(t *testing.T) {
	for _, restart := range []bool{false, true} {
		c := newCluster(t, state.Limits{})
		c.expect(c.enter("a"), state.Request{Op: state.OpEnterView}, reason.None)
		c.expect(c.enter("b"), state.Request{Op: state.OpEnterView}, reason.None)
		c.must(state.OpenDoubt{Term: 1})
		if restart {
			c.restart()
		}
		c.expire("a")
		during := c.fence("a").Views
		if after := c.must(state.CloseDoubt{Term: 1}).Views; len(during) != 0 || len(after) != 1 {
			t.Errorf("restart: %v; events in doubt %+v, afterwards %+v", restart, during, after)
		}
	}
}

func TestView_WithdrawalIsRecovered(t *testing.T) {
	for flags, want := range map[lock.Flags]int{0: 0, state.ViewWithdraws: 1} {
		c := newCluster(t, state.Limits{})
		a := c.enter("a")
		c.expect(a, state.Request{Op: state.OpEnterView}, reason.None)
		c.expect(c.enter("b"), state.Request{Op: state.OpEnterView}, reason.None)
		c.expect(a, state.Request{Op: state.OpLeaveView, Flags: flags}, reason.None)
		if gone := c.Views().View(1).Gone; len(gone) != want {
			t.Errorf("flags %#x: members to recover: %+v", flags, gone)
		}
	}
}

// startingView returns a cluster that was raised to a level while its view was starting. Only member b has finished.
func startingView(t *testing.T, level uint32) (c *cluster, a, b uint64) {
	c = newCluster(t, state.Limits{})
	a, b = c.enter("a"), c.enter("b")
	c.expect(a, state.Request{Op: state.OpEnterView}, reason.None)
	c.expect(b, state.Request{Op: state.OpEnterView}, reason.None)
	for _, session := range []uint64{a, a, b, b} {
		c.confirmPhase(session)
	}
	c.must(state.RaiseLevel{Term: 1, Level: level})
	return c, a, b
}

func TestView_ChangesWaitFromLevel3(t *testing.T) {
	for level, phases := range map[uint32][]view.Phase{2: {view.Stopping}, 3: {view.Starting, view.Stopping}} {
		c, a, b := startingView(t, level)
		c.expect(c.enter("c"), state.Request{Op: state.OpEnterView}, reason.None)
		c.restart()
		c.expect(b, state.Request{Op: state.OpLeaveView}, reason.None)
		for _, want := range phases {
			if c.restart(); c.Views().View(1).Phase != want {
				t.Fatalf("level %d: %+v, want phase %d", level, c.Views().View(1), want)
			}
			c.confirmPhase(a)
		}
		if v := c.Views().View(1); v.Phase != view.Listing || len(v.Members) != 2 || v.Member(b) != nil {
			t.Errorf("level %d: %+v, want a list of a and c", level, v)
		}
	}
}

func TestView_SnapshotWithAnEndedLeaver(t *testing.T) {
	for _, level := range []uint32{2, 3} {
		c, _, b := startingView(t, level)
		c.expect(b, state.Request{Op: state.OpLeaveView}, reason.None)
		c.must(state.Logout{Session: b, Ended: true})
		c.restart()
	}
}

// Outside the lockspace it could neither confirm a phase nor leave. Level 4 keeps such a member, and its snapshots have to load.
func TestView_MemberLeavesWithItsWithdrawnMount(t *testing.T) {
	for level, want := range map[uint32]view.Standing{4: view.Present, 5: view.Withdrawing} {
		c := raisedTo(t, level)
		other, l := c.enter("n2"), login("n1", "boot1", 1)
		l.Flags = member.Unimportant
		own := c.must(l).Login.Number
		c.expect(own, state.Request{Op: state.OpJoin, Name: []byte(c.Locks().Space(1).Name)}, reason.None)
		c.ask(own, state.Request{Op: state.OpJoin, Name: []byte("jobs"), Policy: retained.PolicyLease, Lease: longLease})
		c.expect(other, state.Request{Op: state.OpEnterView}, reason.None)
		c.expect(own, state.Request{Op: state.OpEnterView}, reason.None)
		c.confirmPhase(other)
		c.expect(other, state.Request{Op: state.OpMount, Journals: 2}, reason.None)
		c.expect(other, state.Request{Op: state.OpMounted}, reason.None)
		c.expect(own, state.Request{Op: state.OpMount, Flags: state.MountSpectator}, reason.None)

		c.expect(own, state.Request{Op: state.OpWithdraw}, reason.None)
		if got := c.Views().View(1).Member(own); got == nil || got.Standing != want {
			t.Errorf("level %d: the member is %+v, want the standing %v", level, got, want)
		}
		c.must(c.silence(0))
		c.survives()
		c.must(state.NodeReturn{Term: c.Term(), NodeID: c.id("n1")})
		c.survives()
		c.expire("n1")
		c.survives()
	}
}

func TestView_SnapshotMustMatchTheSessions(t *testing.T) {
	for name, damage := range map[string]func(*view.Member){
		"":            func(*view.Member) {},
		"session":     func(m *view.Member) { m.Session++ },
		"node":        func(m *view.Member) { m.Node = "b" },
		"incarnation": func(m *view.Member) { m.Incarnation++ },
		"standing":    func(m *view.Member) { m.Standing = view.Expired },
	} {
		c := newCluster(t, state.Limits{})
		c.expect(c.enter("b"), state.Request{Op: state.OpEnterView}, reason.None)
		joiner := c.enter("a")
		c.expect(joiner, state.Request{Op: state.OpEnterView}, reason.None)
		damage(c.Views().View(1).Member(joiner))
		if _, err := reread(c.State); (err == nil) != (name == "") {
			t.Errorf("with another %q: %v", name, err)
		}
	}
}

// The member stays in the view until the others have stopped, and fails with its node meanwhile.
func TestView_SnapshotLoadsIfTheNodeOfAnEndedMemberFails(t *testing.T) {
	for name, damage := range map[string]func(*view.Member){
		"":            func(*view.Member) {},
		"node":        func(m *view.Member) { m.Node = "b" },
		"incarnation": func(m *view.Member) { m.Incarnation++ },
		"standing":    func(m *view.Member) { m.Standing = view.Present },
		"session":     func(m *view.Member) { m.Session += 2 }, // that of c
	} {
		c := newCluster(t, state.Limits{})
		other, own := c.enter("b"), c.enter("a")
		c.must(login("a", "boot1", 2))
		c.enter("c")
		c.expect(other, state.Request{Op: state.OpEnterView}, reason.None)
		c.expect(own, state.Request{Op: state.OpEnterView}, reason.None)
		c.confirmPhase(other)
		c.must(state.Logout{Session: own, Ended: true})
		c.expire("a")
		damage(c.Views().View(1).Member(own))
		if _, err := reread(c.State); (err == nil) != (name == "") {
			t.Errorf("with another %q: %v", name, err)
		}
	}
}
