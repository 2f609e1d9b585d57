package state_test

import (
	"testing"

	"lock_gulmd/server/lock"
	"lock_gulmd/server/reason"
	"lock_gulmd/server/state"
	"lock_gulmd/server/view"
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
