//go:build e2e

package state_test

import (
	"slices"
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// withClusterLease returns a cluster that has leases only, or with lease 0 one that fences.
func withClusterLease(t *testing.T, level, lease uint32) *cluster {
	t.Helper()
	c := raisedTo(t, level)
	c.must(state.Configure{Term: 1, ClusterLease: lease, Configuration: state.Configuration{Version: 1, Files: []byte("f"), Servers: []string{"s1"}}})
	return c
}

func TestLeasesOnly_NoNodeWaitsForAFence(t *testing.T) {
	c := withClusterLease(t, 5, longLease)
	c.must(login("n1", "boot1", 1))
	id := c.expire("n1")
	if !c.Unfenced("n1") || c.NeedsAgents("n1") || !slices.Contains(c.LeaseExpired(), id) {
		t.Errorf("unfenced: %v, needs agents: %v, waiting for leases: %v", c.Unfenced("n1"), c.NeedsAgents("n1"), c.LeaseExpired())
	}
	c.must(state.OpenDoubt{Term: 1})
	c.rejects(state.RequireFence{Term: 1, NodeID: id}, reason.NoFence)
	c.must(state.LeaseEnded{Term: 1, NodeID: id})
	c.wantLeft(0, member.Fenced)
}

func TestLeasesOnly_RebootIsRecordedAsTheEndOfLeases(t *testing.T) {
	for _, x := range []struct {
		level, lease uint32
		acknowledged bool
		want         state.EventKind
	}{
		{4, longLease, false, state.LeasesEnded},
		{3, longLease, false, state.NodeFenced},
		{4, 0, false, state.NodeFenced},
		{4, longLease, true, state.NodeAcknowledged},
	} {
		c := withClusterLease(t, x.level, x.lease)
		c.must(login("n1", "boot1", 1))
		if c.expire("n1"); x.acknowledged {
			c.must(c.acknowledgement("n1"))
		} else {
			c.fence("n1")
		}
		if got := c.lastEvent().Kind; got != x.want {
			t.Errorf("%+v: %v", x, got)
		}
	}
}

func TestUnfenced_DecisionAtAnExpiryEndsWithTheIncarnation(t *testing.T) {
	c := raisedTo(t, 5)
	c.holdLeases()
	c.must(c.silence(0))
	c.must(state.LeaseEnded{Term: 1, NodeID: c.id("n1"), Silent: longLease})
	c.enter("n1")
	if c.Unfenced("n1") || !c.NeedsAgents("n1") {
		t.Error("a member of a fenced lockspace needs no fence")
	}

	c = raisedTo(t, 5)
	c.holdLeases()
	c.must(c.silence(0))
	c.must(state.OpenDoubt{Term: 1})
	c.must(state.RequireFence{Term: 1, NodeID: c.id("n1")})
	c.fence("n1")
	c.must(state.CloseDoubt{Term: 1})
	c.holdLeases()
	if !c.Unfenced("n1") || c.NeedsAgents("n1") {
		t.Error("a node with nothing but leases needs a fence")
	}
}

func TestUnfenced_WhatAnEarlierFailureHasLeftNeedsNoOperator(t *testing.T) {
	c := raisedTo(t, 5)
	session, _ := c.join("n1", "manual", retained.PolicyManual, 0)
	c.expect(session, lockOn("r", lock.EX), reason.None)
	c.expect(session, state.Request{Op: state.OpWithdraw, Name: []byte("r")}, reason.None)
	if c.expire("n1"); !c.NeedsOperator("n1") {
		t.Error("the first failure needs no operator")
	}
	c.must(c.acknowledgement("n1"))
	c.holdLeases()
	if c.must(c.silence(0)); c.NeedsOperator("n1") {
		t.Error("the second failure needs an operator")
	}
}

func TestRequireFence_NeedsAnExpiryAndVoidsAnIdleWatchdog(t *testing.T) {
	c := raisedTo(t, 5)
	c.holdLeases()
	idle := daemonLogin("boot1")
	idle.Watchdog, idle.WatchdogUse = names.Watchdog{ResetMs: 5000}, member.WatchdogFeedIdle
	c.must(idle)
	c.must(state.OpenDoubt{Term: 1})
	require := state.RequireFence{Term: 1, NodeID: c.id("n1")}
	c.rejects(require, reason.NotPending)
	c.must(c.silence(0))
	before := c.Guard(require.NodeID).Timeout
	c.must(require)
	if after := c.Guard(require.NodeID).Timeout; before != 5000 || after != 0 {
		t.Errorf("the watchdog counts with %d ms before, and %d ms afterwards", before, after)
	}
}

// Otherwise no master writes the clock, and each failover restarts the lease.
func TestLease_IsADeadlineUntilItsEndIsCommitted(t *testing.T) {
	c := raisedTo(t, 5)
	c.holdLeases()
	c.must(c.silence(100))
	if got := c.NextDeadline(); got != 100+shortLease {
		t.Errorf("deadline %d during the lease", got)
	}
	c.must(state.ClockAdvanced{Term: 1, Clock: 2 * longLease})
	if got := c.NextDeadline(); got != 2*longLease+1 {
		t.Errorf("deadline %d during the margin", got)
	}
	c.must(state.LeaseEnded{Term: 1, NodeID: c.id("n1"), Silent: longLease, Heard: 100})
	if got := c.NextDeadline(); got != 0 {
		t.Errorf("deadline %d after the end", got)
	}
}

func TestLease_EndNamesTheSilenceFromLevel4(t *testing.T) {
	for level, want := range map[uint32]reason.Reason{3: reason.None, 4: reason.NotPending} {
		c := raisedTo(t, level)
		c.holdLeases()
		c.must(state.Expire{Term: 1, NodeID: c.id("n1"), Seen: c.next, Heard: 100})
		c.rejects(state.LeaseEnded{Term: 1, NodeID: c.id("n1"), Silent: longLease}, want)
	}
}

func TestHold_OutlastsTheFailureOfItsNode(t *testing.T) {
	c := raisedTo(t, 5)
	c.must(login("n1", "boot1", 5))
	session := c.enter("n1")
	c.expect(session, lockOn("job", lock.EX), reason.None)
	c.must(state.Logout{Session: session, HoldUntil: 1000})
	c.expire("n1")
	c.wantLeft(1, member.Expired)
	c.fence("n1")
	c.wantLeft(1, member.Fenced)
}

func TestResumeFencing_ForgetsWhoKeepsFeeding(t *testing.T) {
	c := raisedTo(t, 4)
	c.must(login("a", "boot1", 1))
	c.must(state.PauseFencing{Term: 1, Operator: "anna"})
	feeding := withdrawal()
	feeding.WatchdogUse = member.WatchdogPaused
	before := c.must(feeding).Login
	c.must(state.ResumeFencing{Term: 1, Operator: "anna"})
	if after, _ := c.Members().Session(before.Number); !before.KeepsFeeding || after.KeepsFeeding {
		t.Errorf("keeps feeding during the pause: %v, afterwards: %v", before.KeepsFeeding, after.KeepsFeeding)
	}
}
