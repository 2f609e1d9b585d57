package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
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

func TestCloseDoubt_EndsOnlyExpiriesThatLostEntriesMayHaveEnded(t *testing.T) {
	open, again := state.OpenDoubt{Term: 1}, state.OpenDoubt{Term: 2}
	ahead := state.Machine{Node: "n2", BootID: "a", Hardware: "name=n2"}
	rebooted := state.AheadRebooted{Term: 1, Machine: state.Machine{Node: "n2", BootID: "b", Hardware: "name=n2"}}
	for name, x := range map[string]struct {
		level         uint32
		before, after []state.Command // the expiry
		lost, returns bool
	}{
		"expired before":         {5, nil, []state.Command{open}, true, false},
		"nothing is lost":        {5, nil, []state.Command{open}, false, true},
		"expired during":         {5, []state.Command{open}, nil, true, true},
		"before a second loss":   {5, []state.Command{open}, []state.Command{again}, true, false},
		"before a late doubt":    {5, nil, []state.Command{state.FoundAhead{Term: 1, Machine: ahead}, rebooted}, true, false},
		"level 4":                {4, nil, []state.Command{open}, true, true},
		"upgraded in the course": {4, nil, []state.Command{open, state.RaiseLevel{Term: 1, Level: 5}}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := raisedTo(t, x.level)
			c.holdLeases()
			for _, command := range x.before {
				c.must(command)
			}
			c.must(c.silence(0))
			for _, command := range x.after {
				c.must(command)
			}
			c.restart()
			c.must(state.CloseDoubt{Term: 1, MountsLost: x.lost})
			if c.MayReturn("n1") != x.returns {
				t.Errorf("may return: %v", !x.returns)
			}
			c.wantLeft(2, member.Expired)
			c.must(state.LeaseEnded{Term: 1, NodeID: c.id("n1"), Silent: longLease, Heard: c.nodeOf("n1").Fence.Heard})
			c.wantLeft(0, member.Fenced)
		})
	}
}
