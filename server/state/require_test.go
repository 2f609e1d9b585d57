package state_test

import (
	"testing"

	"lock_gulmd/server/member"
	"lock_gulmd/server/reason"
	"lock_gulmd/server/state"
)

func TestRequireFence_OnlyAFenceSettlesTheNode(t *testing.T) {
	c := raisedTo(t, 5)
	c.holdLeases()
	require := state.RequireFence{Term: 1, NodeID: c.id("n1")}
	c.must(c.silence(0))
	c.rejects(require, reason.NotPending)
	c.must(state.OpenDoubt{Term: 1})
	c.rejects(state.RequireFence{Term: 0, NodeID: c.id("n1")}, reason.StaleTerm)
	c.rejects(state.RequireFence{Term: 1, NodeID: member.NodeID{Node: "n1", Incarnation: 7}}, reason.NotPending)
	c.must(state.PauseFencing{Term: 1, Operator: "alice"})
	c.rejects(require, reason.Paused)
	c.must(state.ResumeFencing{Term: 1, Operator: "alice"})

	c.must(require)
	c.restart()
	c.rejects(require, reason.NotPending)
	if !c.NeedsAgents("n1") || len(c.Vanished()) != 1 {
		t.Errorf("needs agents: %v; vanished: %v", c.NeedsAgents("n1"), c.Vanished())
	}
	c.wantLeft(2, member.Expired)

	// An agent may be running.
	c.must(state.CloseDoubt{Term: 1})
	c.rejects(state.NodeReturn{Term: 1, NodeID: c.id("n1")}, reason.NotPending)
	c.must(state.LeaseEnded{Term: 1, NodeID: c.id("n1"), Silent: longLease})
	c.wantLeft(0, member.Expired)
	c.fence("n1")

	c.must(daemonLogin("boot2"))
	c.must(c.silence(0))
	c.wantLeft(0, member.Fenced)
}
