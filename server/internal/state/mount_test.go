package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

func mountThree() state.Request { return state.Request{Op: state.OpMount, Journals: 3} }

func withFlags(req state.Request, flags lock.Flags) state.Request {
	req.Flags = flags
	return req
}

func TestMount_OnlyReplayReleasesWithdrawnLocks(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, b, try := c.enter("a"), c.enter("b"), withFlags(lockOn("r", lock.EX), lock.NoQueue)
	c.expect(c.must(login("c", "boot1", 1)).Login.Number, mountThree(), reason.NoLockspace)
	c.expect(a, mountThree(), reason.None)
	if got := c.expect(b, mountThree(), reason.None); got.Outcome != lock.Queued {
		t.Errorf("mount beside the first mounter: %+v", got)
	}
	c.expect(a, state.Request{Op: state.OpMounted}, reason.None)
	c.expect(a, try, reason.None)
	c.expect(a, state.Request{Op: state.OpLeave, Flags: state.LeaveForce}, reason.InUse)
	c.expect(a, state.Request{Op: state.OpWithdraw, Name: []byte("r")}, reason.InUse)
	c.expect(a, state.Request{Op: state.OpWithdraw}, reason.None)
	c.expect(b, state.Request{Op: state.OpDrop}, reason.NotRecovering)
	c.expect(b, try, reason.TryFailed)
	c.expect(b, state.Request{Op: state.OpRecovered}, reason.None)
	c.expect(b, try, reason.None)
}

func TestMount_OnlyReplayerUsesRecoveryFlag(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, b, holder := c.enter("a"), c.enter("b"), c.enter("c")
	recovery := withFlags(lockOn("r", lock.EX), lock.Recovery)
	waiting := func(want int) {
		t.Helper()
		if got := c.Locks().Counts().Waiting; got != want {
			t.Fatalf("%d recovery requests wait, want %d", got, want)
		}
	}
	c.expect(holder, lockOn("r", lock.EX), reason.None)
	c.expect(a, recovery, reason.None)
	c.expect(b, recovery, reason.None)
	c.expect(a, mountThree(), reason.None)
	waiting(1)
	c.expect(a, state.Request{Op: state.OpMounted}, reason.None)
	waiting(0)

	recovery.Lock = 2
	c.expect(a, recovery, reason.NotRecovering)
	if got := c.ask(holder, state.Request{Op: state.OpConvert, Lock: 1, Flags: lock.Recovery}); got.Reason != reason.NotRecovering {
		t.Errorf("conversion: %+v", got)
	}
}

func TestMount_BlocksShutdown(t *testing.T) {
	c, req := newCluster(t, state.Limits{}), login("a", "boot1", 2)
	req.Program = member.Program{Daemon: c.enter("a"), OnEnd: member.FenceNode}
	session, shutdown := c.must(req).Login.Number, state.Logout{Session: req.Program.Daemon, Shutdown: true}
	c.expect(session, state.Request{Op: state.OpJoin, Name: []byte("gfs")}, reason.None)
	c.expect(session, mountThree(), reason.None)
	c.rejects(shutdown, reason.InUse)
	c.expect(session, state.Request{Op: state.OpUnmount}, reason.None)
	c.must(shutdown)
}

func TestDrop_NeedsMembershipAndFence(t *testing.T) {
	c, drop := newCluster(t, state.Limits{}), state.Request{Op: state.OpDrop, Node: []byte("a")}
	c.enter("a")
	c.expect(c.must(login("b", "boot1", 1)).Login.Number, drop, reason.NoLockspace)
	b := c.enter("b")
	c.expire("a")
	c.expect(b, drop, reason.NotFenced)
	c.fence("a")
	c.expect(b, drop, reason.None)
}
