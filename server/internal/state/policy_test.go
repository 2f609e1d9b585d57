package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// join logs a node in, if it is not, and joins a lockspace under a policy; a lease is in
// milliseconds.
func (c *cluster) join(node, space string, policy retained.Policy, lease uint32) (session uint64, lockspace uint32) {
	c.Helper()
	session = c.must(login(node, "boot1", 1)).Login.Number
	r := c.ask(session, state.Request{Op: state.OpJoin, Name: []byte(space), Policy: policy, Lease: lease})
	if r.Outcome != lock.Joined {
		c.Fatalf("%s joins %s: %+v", node, space, r)
	}
	return session, r.Number
}

// TestPolicies_ofNodes: what a failed node needs follows from the lockspaces that it joined and
// those in which it left something. A node under leases only is expired also while fencing is
// paused.
func TestPolicies_ofNodes(t *testing.T) {
	const fence, manual, lease = retained.PolicyFence, retained.PolicyManual, retained.PolicyLease
	for _, x := range []struct {
		joins                        []retained.Policy
		server                       bool
		agents, operator, leasesOnly bool
	}{
		{nil, false, true, false, false},
		{[]retained.Policy{fence}, false, true, false, false},
		{[]retained.Policy{manual}, false, false, true, false},
		{[]retained.Policy{lease}, false, false, false, true},
		{[]retained.Policy{lease}, true, true, false, false},
		{[]retained.Policy{fence, manual}, false, true, true, false},
		{[]retained.Policy{fence, lease}, false, true, false, false},
		{[]retained.Policy{manual, lease}, false, false, true, false},
	} {
		for _, left := range []bool{false, true} {
			c := newCluster(t, state.Limits{})
			a := c.must(login("a", "boot1", 1)).Login.Number
			for i, policy := range x.joins {
				session, space := c.join("a", fmt.Sprint("space", policy), policy, uint32(policy/lease)*10)
				if i == 0 && left {
					c.ask(session, state.Request{Op: state.OpLock, Lock: 1, Lockspace: space, Name: []byte("r"), Mode: lock.EX})
					c.ask(session, state.Request{Op: state.OpWithdraw, Lockspace: space, Name: []byte("r")})
					c.ask(session, state.Request{Op: state.OpLeave, Lockspace: space})
				}
			}
			if x.server {
				c.must(state.ServerEntered{Server: "a", BootID: "boot1"})
			}

			if c.Unfenced("a") != x.leasesOnly || c.NeedsOperator("a") {
				t.Errorf("%+v, left %v: leases only %v, needs an operator %v", x, left, c.Unfenced("a"), c.NeedsOperator("a"))
			}
			c.must(state.PauseFencing{Term: 1, Reason: "many"})
			r := c.do(state.Expire{Term: 1, NodeID: c.id("a"), Seen: c.Index()})
			if (r.Reason == reason.None) != x.leasesOnly {
				t.Errorf("%+v, left %v: expired in a pause: %v", x, left, r.Reason)
			}
			if r.Reason != reason.None {
				c.must(state.Expire{Term: 1, NodeID: c.id("a"), Seen: c.Index(), Operator: "root"})
			}
			if c.NeedsAgents("a") != x.agents || c.NeedsOperator("a") != x.operator {
				t.Errorf("%+v, left %v: needs agents %v, an operator %v", x, left, c.NeedsAgents("a"), c.NeedsOperator("a"))
			}
			if r := c.ask(a, state.Request{Op: state.OpJoin, Name: []byte("x")}); r.Reason != reason.NodeExpired {
				t.Errorf("an expired session joins: %+v", r)
			}
		}
	}
}

// A hold ends by itself. Counted under lease or manual, it would spare a failed node its fence, and nothing else would settle that.
func TestPolicies_MinimumHoldDecidesNoFailure(t *testing.T) {
	const fence, manual, lease = retained.PolicyFence, retained.PolicyManual, retained.PolicyLease
	for _, policy := range []retained.Policy{fence, manual, lease} {
		for _, leased := range []bool{false, true} {
			c := newCluster(t, state.Limits{})
			c.must(state.RaiseLevel{Term: 1, Level: state.FencingHoldLevel, Release: "test"})
			session, space := c.join("a", "held", policy, uint32(policy/lease)*10)
			c.ask(session, state.Request{Op: state.OpLock, Lock: 1, Lockspace: space, Name: []byte("r"), Mode: lock.EX})
			c.must(state.Logout{Session: session, HoldUntil: 1 << 40})
			if why := c.InUse("a"); !strings.Contains(why, "end-hold") {
				t.Errorf("hold under %v: the removal of the node is refused with %q", policy, why)
			}
			c.must(login("a", "boot1", 1))
			if leased {
				c.join("a", "leased", lease, 10)
			}
			c.expire("a")
			if c.Unfenced("a") != leased || c.NeedsAgents("a") == leased || c.NeedsOperator("a") {
				t.Errorf("hold under %v, leased %v: unfenced %v, needs agents %v, an operator %v", policy, leased, c.Unfenced("a"), c.NeedsAgents("a"), c.NeedsOperator("a"))
			}
			if holds, _ := c.Holds(); holds != 1 {
				t.Errorf("hold under %v: %d holds are left", policy, holds)
			}
			c.survives()
		}
	}
}

// TestLease_severalTimes: each lockspace has its own time-to-live. The node is settled with the
// longest, also if it holds nothing there.
func TestLease_severalTimes(t *testing.T) {
	c := newCluster(t, state.Limits{})
	for id, lease := range []uint32{10, 30, 50} {
		a, space := c.join("a", fmt.Sprint("space", lease), retained.PolicyLease, lease)
		if lease < 50 {
			c.ask(a, state.Request{Op: state.OpLock, Lock: lock.ID(id + 1), Lockspace: space, Name: []byte("r"), Mode: lock.EX})
		}
	}
	c.must(state.ServerLeft{Server: "s9"})
	if r := c.do(state.LeaseEnded{Term: 1, NodeID: c.id("a"), Silent: 99}); r.Reason != reason.NotPending {
		t.Errorf("the lease of a live node ended: %v", r.Reason)
	}
	c.expire("a")

	for _, step := range []struct {
		silent int64
		why    reason.Reason
		left   []uint32
	}{
		{9, reason.NotPending, []uint32{10, 30, 50}},
		{29, reason.None, []uint32{30, 50}},
		{29, reason.NotPending, []uint32{30, 50}},
		{49, reason.None, []uint32{50}},
		{50, reason.None, nil},
		{50, reason.NotPending, nil},
	} {
		r := c.do(state.LeaseEnded{Term: 1, NodeID: c.id("a"), Silent: step.silent})
		var left []uint32
		for _, l := range c.LeasesOf("a") {
			left = append(left, l.Time)
		}
		if r.Reason != step.why || !slices.Equal(left, step.left) || (len(c.LeaseExpired()) > 0) != (step.left != nil) {
			t.Errorf("after %d ms: %v, leases %v, want %v and %v", step.silent, r.Reason, left, step.why, step.left)
		}
		c.survives()
	}
	n, _ := c.Members().Node("a")
	if n.State != member.Fenced || n.Fence.State != member.FenceLeaseEnded || n.Fence.By != "its time-to-live of 0.050 s" || n.Fence.Power {
		t.Errorf("node %+v", n)
	}
}

// TestLease_sessions: a session may not have a lease shorter than the silence after which it was
// told that its locks are lost, nor mount a file system there. One that is not important and has
// leases only ends alone.
func TestLease_sessions(t *testing.T) {
	c := newCluster(t, state.Limits{})
	_, app := c.join("a", "app", retained.PolicyLease, 10)
	join := state.Request{Op: state.OpJoin, Name: []byte("app"), Policy: retained.PolicyLease}
	for expiry, why := range map[int64]reason.Reason{10: reason.None, 11: reason.Lease} {
		l := flagged("b", "boot1", byte(expiry), member.Unimportant, 0)
		l.Expiry = expiry
		x := c.must(l).Login
		if r := c.ask(x.Number, join); r.Reason != why {
			t.Errorf("joined with an expiry time of %d ms: %v, want %v", expiry, r.Reason, why)
		}
		if why == reason.None && (!c.EndsAlone(x) || c.Alone()[x.Number] != 10) {
			t.Errorf("ends alone: %v, after %d ms", c.EndsAlone(x), c.Alone()[x.Number])
		}
		c.ask(x.Number, state.Request{Op: state.OpJoin, Name: []byte("gfs")})
		if c.EndsAlone(x) {
			t.Error("a session in a lockspace with fences ends alone")
		}
		for _, spectator := range []lock.Flags{0, state.MountSpectator} {
			r := c.ask(x.Number, state.Request{Op: state.OpMount, Lockspace: app, Journals: 3, Flags: spectator})
			if why == reason.None && r.Reason != reason.NoProof {
				t.Errorf("mounted: %+v", r)
			}
		}
	}
}

// TestRetained_keepLockspace: a lockspace whose members are all gone stays, with its policy, as
// long as something in it is retained or a journal is dirty.
func TestRetained_keepLockspace(t *testing.T) {
	for what, req := range map[string]state.Request{
		"lock":    lockOn("r", lock.PR),
		"range":   {Op: state.OpRangeLock, Lock: 1, Lockspace: 1, Name: []byte("file"), Mode: lock.EX},
		"journal": {Op: state.OpMount, Lockspace: 1, Journals: 1},
	} {
		c := newCluster(t, state.Limits{})
		a, _ := c.join("a", "gfs", retained.PolicyManual, 0)
		c.ask(a, req)
		c.expire("a")
		c.fence("a")
		b := c.must(login("b", "boot1", 1)).Login.Number
		if r := c.ask(b, state.Request{Op: state.OpJoin, Name: []byte("gfs")}); r.Reason != reason.Policy {
			t.Errorf("%s: joined under another policy: %+v", what, r)
		}
		c.must(state.FenceAcknowledged{Term: 1, NodeID: c.id("a"), Operator: "root"})
		if n := c.Locks().Counts().Lockspaces; n != 0 && what != "journal" || n != 1 && what == "journal" {
			t.Errorf("%s: %d lockspaces are left", what, n)
		}
		if n, _ := c.Members().Node("a"); n.Fence.AcknowledgedBy != "root" || n.Fence.State != member.FenceSucceeded || c.NeedsOperator("a") {
			t.Errorf("%s: fence %+v", what, n.Fence)
		}
	}
}

// TestRetained_bounded: however often a node mounts and fails, withdraws, or ends without an
// unmount, what is kept of that does not grow unless it leaves locks.
func TestRetained_bounded(t *testing.T) {
	const times = 40
	for name, end := range map[string]func(c *cluster, session uint64){
		"fails": func(c *cluster, _ uint64) {
			c.expire("a")
			c.fence("a")
		},
		"ends": func(c *cluster, session uint64) { c.must(state.Logout{Session: session}) },
		"withdraws": func(c *cluster, session uint64) {
			c.ask(session, state.Request{Op: state.OpWithdraw, Lockspace: 1})
			c.must(state.Logout{Session: session})
		},
		"withdraws and fails": func(c *cluster, session uint64) {
			c.ask(session, state.Request{Op: state.OpWithdraw, Lockspace: 1})
			c.expire("a")
			c.fence("a")
		},
	} {
		for policy := range retained.PolicyLease {
			c := newCluster(t, state.Limits{})
			for i := range times {
				session, _ := c.join("a", "gfs", policy, 0)
				c.ask(session, state.Request{Op: state.OpMount, Lockspace: 1, Journals: 4})
				if i%10 == 0 {
					c.ask(session, lockOn(fmt.Sprint("r", i), lock.EX))
				}
				end(c, session)
			}
			if n := len(c.Retained().All()); n > times/10+4 {
				t.Errorf("%s %d times under policy %d: %d entries", name, times, policy, n)
			}
		}
	}
}
