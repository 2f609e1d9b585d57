package state_test

import (
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

func joinLeased() state.Request {
	return state.Request{Op: state.OpJoin, Name: []byte("leased"), Policy: retained.PolicyLease, Lease: 5}
}

func TestExpire_NeedsSilentSession(t *testing.T) {
	c := newCluster(t, state.Limits{})
	session := c.enter("a")
	c.rejects(state.Expire{Term: 1, NodeID: c.id("a"), Session: session, Seen: c.next - 1}, reason.Alive)
	c.rejects(state.Expire{Term: 1, NodeID: c.id("a"), Session: 77, Seen: c.next}, reason.Alive)
	c.must(state.Expire{Term: 1, NodeID: c.id("a"), Session: session, Seen: c.next, Heard: 40, Alive: true})
	if f := c.nodeOf("a").Fence; f.Heard != 40 || c.Clock() != 40 || !f.Alive {
		t.Errorf("the next master cannot tell when the node loses its locks: %+v", f)
	}
}

func TestIdleWatchdog_ProvesOnlyKnownHoldings(t *testing.T) {
	for holds, want := range map[string]int64{"known": 5000, "orphan": 0, "lost": 0} {
		c, daemon := newCluster(t, state.Limits{}), login("a", "boot1", 1)
		c.must(state.RaiseLevel{Term: 1, Level: 2})
		c.must(daemon)
		daemon.Watchdog, daemon.WatchdogUse = names.Watchdog{ResetMs: 5000}, member.WatchdogFeedIdle
		c.must(daemon)
		if holds == "orphan" {
			c.leaveOrphan("a", false)
		}
		c.must(state.Expire{Term: 1, NodeID: c.id("a"), Seen: c.next, Unknown: holds == "lost"})
		if got := c.Guard(c.id("a")).Timeout; got != want {
			t.Errorf("%s: watchdog timeout %d, want %d", holds, got, want)
		}
	}
}

func TestDoubt_SettledOnlyByProof(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.expect(c.must(login("a", "boot1", 1)).Login.Number, joinLeased(), reason.None)
	c.must(state.OpenDoubt{Term: 1})
	c.rejects(state.CloseDoubt{}, reason.StaleTerm)
	c.rejects(state.Expire{Term: 1, NodeID: member.NodeID{Node: "a"}}, reason.WrongState)
	c.rejects(state.FenceAcknowledged{Term: 1, NodeID: c.id("a")}, reason.NotPending)
	id := c.expire("a")
	c.rejects(state.FenceAcknowledged{Term: 1, NodeID: member.NodeID{Node: "a", Incarnation: 7}}, reason.NotPending)
	c.must(state.LeaseEnded{Term: 1, NodeID: id, Silent: 5})
	c.rejects(state.FenceAcknowledged{NodeID: id}, reason.StaleTerm)
	if settled := c.Doubt().Settled; len(settled) > 0 {
		t.Errorf("settled without a proof: %v", settled)
	}
	c.must(state.FenceAcknowledged{Term: 1, NodeID: id})
	if len(c.Doubt().Settled) != 1 {
		t.Error("not settled by the operator")
	}
}

func TestAcknowledge_NamesTheFailedIncarnation(t *testing.T) {
	c := newCluster(t, state.Limits{})
	session := c.must(login("a", "boot1", 1)).Login.Number
	c.expect(session, state.Request{Op: state.OpJoin, Name: []byte("manual"), Policy: retained.PolicyManual}, reason.None)
	c.expect(session, lockOn("r", lock.EX), reason.None)
	id := c.expire("a")
	c.fence("a")
	c.rejects(state.FenceAcknowledged{Term: 1, NodeID: member.NodeID{Node: "a", Incarnation: 7}}, reason.NotPending)
	c.must(state.FenceAcknowledged{Term: 1, NodeID: id})
}

func TestShutdown_OtherMachineReleasesNothing(t *testing.T) {
	c, twin := newCluster(t, state.Limits{}), login("a", "boot2", 1)
	c.leaveOrphan("a", true)
	c.rejects(state.FenceAcknowledged{Term: 1, NodeID: member.NodeID{Node: "a", Incarnation: 7}}, reason.NotPending)
	twin.Hardware = "name=twin"
	session := c.must(twin).Login.Number
	c.rejects(state.FenceAcknowledged{Term: 1, NodeID: c.id("a")}, reason.NotPending)
	if c.RetainedBy("a", retained.Boot) != 1 {
		t.Error("the lock does not wait for the boot")
	}
	c.must(state.Logout{Session: session})
	c.must(state.FenceAcknowledged{Term: 1, NodeID: c.id("a")})
}

func TestLease_EndsOnlyItsOwnLocks(t *testing.T) {
	c := newCluster(t, state.Limits{})
	session, leased := c.enter("a"), lockOn("r", lock.EX)
	c.expect(session, lockOn("r", lock.EX), reason.None)
	leased.Lock, leased.Lockspace = 2, c.ask(session, joinLeased()).Number
	c.ask(session, leased)
	end := state.LeaseEnded{Term: 1, NodeID: c.id("a"), Silent: 5}
	c.rejects(end, reason.NotPending)
	c.expire("a")
	c.rejects(state.LeaseEnded{NodeID: end.NodeID, Silent: 5}, reason.StaleTerm)
	c.rejects(state.LeaseEnded{Term: 1, NodeID: member.NodeID{Node: "a", Incarnation: 7}, Silent: 5}, reason.NotPending)
	c.must(end)
	if got := c.RetainedBy("a", retained.Fence); got != 1 {
		t.Errorf("%d locks wait for the fence, want 1", got)
	}
}

func TestJoin_UnfencedNodeNeedsLeases(t *testing.T) {
	c, req := newCluster(t, state.Limits{}), login("a", "boot1", 1)
	req.Flags = member.Unfenced
	session := c.must(req).Login.Number
	c.expect(session, state.Request{Op: state.OpJoin, Name: []byte("gfs")}, reason.NoFence)
	c.expect(session, joinLeased(), reason.None)
}

func TestEndSession_OnlyUnimportantLeaseHolders(t *testing.T) {
	for name, want := range map[string]reason.Reason{"leases": reason.None, "important": reason.InUse, "both policies": reason.InUse} {
		c, req := newCluster(t, state.Limits{}), login("a", "boot1", 1)
		if name != "important" {
			req.Flags = member.Unimportant
		}
		session := c.must(req).Login.Number
		if name == "both policies" {
			c.enter("a")
		}
		c.expect(session, joinLeased(), reason.None)
		if got := c.do(state.EndSession{Term: 1, Session: session, Seen: c.next}).Reason; got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

func TestServerReturn_EndsOnlyIdleIncarnation(t *testing.T) {
	for name, x := range map[string]struct {
		before func(*cluster)
		boot   string
		ends   bool
	}{
		"expired":                  {func(c *cluster) { c.expire("s2") }, "boot1", true},
		"rebooted":                 {func(*cluster) {}, "boot2", true},
		"same boot":                {func(*cluster) {}, "boot1", false},
		"other boot with a client": {func(c *cluster) { c.enter("s2") }, "boot2", false},
		"expired with a client":    {func(c *cluster) { c.enter("s2"); c.expire("s2") }, "boot1", false},
		"expired with an orphan":   {func(c *cluster) { c.leaveOrphan("s2", false); c.expire("s2") }, "boot1", false},
		"expired in doubt":         {func(c *cluster) { c.expire("s2"); c.must(state.OpenDoubt{Term: 1}) }, "boot1", false},
		"expired by an operator":   {func(c *cluster) { c.must(state.Expire{Term: 1, NodeID: c.id("s2"), Seen: c.next, Operator: "alice"}) }, "boot1", false},
	} {
		c := newCluster(t, state.Limits{})
		c.must(state.ServerEntered{Server: "s2", BootID: "boot1"})
		x.before(c)
		c.do(state.ServerEntered{Server: "s2", BootID: x.boot, Follows: true})
		if ends := c.nodeOf("s2").Fence.State == member.FenceSucceeded; ends != x.ends {
			t.Errorf("%s: counts as fenced: %v", name, ends)
		}
	}
}

func TestRecover_TrustsNoEarlierExpiry(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.must(state.ServerEntered{Server: "s2", BootID: "boot1"})
	c.leaveOrphan("s2", false)
	id := c.expire("s2")
	c.next++
	disks := state.Disks{Cluster: "new", Version: 1, Admitted: []state.Disk{{Server: "s2", Generation: "g"}}}
	why := c.Recover(c.next, 0, state.Recovery{Term: 1000, Disks: disks, Unused: []string{"s2"}, Operator: "alice"})
	if n := c.nodeOf("s2"); why != reason.None || n.State != member.Expired || !n.Fence.Alive {
		t.Fatalf("%v: %+v", why, n)
	}
	for term := range uint64(2) {
		c.do(state.FenceBegin{Term: term, NodeID: id})
		if waits := len(c.Doubt().FormerServers) > 0; waits != (term == 0) {
			t.Errorf("after a fence of term %d, waits for the former servers: %v", term, waits)
		}
	}
}

func TestRecover_TokensGrowDespiteWrongClock(t *testing.T) {
	c := newCluster(t, state.Limits{})
	p := pictureOf(c.State)
	p.Image.Counters.Token = 1 << 40
	var err error
	if c.State, err = p.restored(); err != nil {
		t.Fatal(err)
	}
	c.must(state.OpenDoubt{Term: c.RecoveryTerm(1)})
	c.must(state.CloseDoubt{Term: 1})
	if got := c.ask(c.enter("a"), lockOn("r", lock.EX)).Token; got < 1<<40+1<<32 {
		t.Errorf("token %#x may have been granted in lost entries", got)
	}
}

func TestEndSession_WaitsForLongestLease(t *testing.T) {
	c, req, long := newCluster(t, state.Limits{}), login("a", "boot1", 1), joinLeased()
	req.Flags, long.Name, long.Lease = member.Unimportant, []byte("long"), 90
	session := c.must(req).Login.Number
	c.expect(session, long, reason.None)
	c.expect(session, joinLeased(), reason.None)
	if got := c.Alone()[session]; got != 90 {
		t.Errorf("ends after %d ms, want 90", got)
	}
}

func TestFence_RejectedReportProvesNoPowerLoss(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.enter("a")
	id := c.expire("a")
	c.fence("a")
	c.rejects(state.FenceSucceeded{Term: 1, NodeID: id, Power: true}, reason.NotPending)
	if c.nodeOf("a").Fence.Power {
		t.Error("the fence counts as a power loss")
	}
}
