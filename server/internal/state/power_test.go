package state_test

import (
	"slices"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

var feedA, feedB = member.Feed{Method: "pdus", Device: "a"}, member.Feed{Method: "pdus", Device: "b"}

// switchedOff returns a cluster of a level whose node n has been sent an off for both of its feeds.
func switchedOff(t *testing.T, level uint32) (*cluster, member.NodeID) {
	t.Helper()
	c := newCluster(t, state.Limits{})
	if level > 1 {
		c.must(state.RaiseLevel{Term: 1, Level: level})
	}
	c.enter("n")
	id := c.expire("n")
	c.must(state.FenceBegin{Term: 1, NodeID: id})
	for _, f := range []member.Feed{feedA, feedB} {
		c.must(state.FenceStarted{Term: 1, NodeID: id, Method: f.Method, Device: f.Device, PowerOn: state.Box(f)})
		c.must(state.FenceAttempted{Term: 1, NodeID: id, Attempt: member.Attempt{Method: f.Method, Device: f.Device, Outcome: "ok"}})
	}
	return c, id
}

func (c *cluster) wantOwed(due bool, want ...member.Feed) {
	c.Helper()
	c.survives()
	if n, _ := c.Members().Node("n"); !slices.Equal(n.Ledger.PowerOn.Owed, want) || n.PowerOnDue() != due {
		c.Errorf("owed: %v, due: %v; want %v, %v", n.Ledger.PowerOn.Owed, n.PowerOnDue(), want, due)
	}
}

func TestPowerOn_NeedsLevel2(t *testing.T) {
	c, id := switchedOff(t, 1)
	c.wantOwed(false)
	c.playAll(answered{"on", state.PowerOnStarted{Term: 1, NodeID: id, Feed: feedA, Until: 9}, reason.Level})
}

func TestPowerOn_OwedUntilEachFeedIsOn(t *testing.T) {
	c, id := switchedOff(t, 2)
	c.wantOwed(false, feedA, feedB)
	c.playAll(
		answered{"before the proof", state.PowerOnStarted{Term: 1, NodeID: id, Feed: feedA, Until: 9}, reason.NotPending},
		answered{"proof", state.FenceSucceeded{Term: 1, NodeID: id}, reason.None},
		answered{"former master", state.PowerOnStarted{NodeID: id, Feed: feedA, Until: 9}, reason.StaleTerm},
		answered{"another feed", state.PowerOnStarted{Term: 1, NodeID: id, Until: 9}, reason.NotPending},
		answered{"on", state.PowerOnStarted{Term: 1, NodeID: id, Feed: feedA, Until: 9}, reason.None},
		answered{"end of another", state.PowerOnEnded{Term: 1, NodeID: id, Until: 8}, reason.NotPending},
		answered{"end", state.PowerOnEnded{Term: 1, NodeID: id, Until: 9}, reason.None},
		answered{"a is on", state.PowerOnSettled{Term: 1, NodeID: id, Feed: feedA}, reason.None},
		answered{"b fails", state.PowerOnSettled{Term: 1, NodeID: id, Feed: feedB, Failure: "no answer"}, reason.None},
	)

	// The machine runs on one feed. That the other one is off is no fault of the cabling.
	session := c.enter("n")
	c.wantOwed(true, feedB)
	c.must(state.FenceSeen{Term: 1, Node: "n", Alive: 2, Outlets: []member.Outlet{{Device: "a", Power: "off"}, {Device: "b", Power: "off"}}})
	if n, _ := c.Members().Node("n"); !n.Ledger.Outlets[0].Wrong || n.Ledger.Outlets[1].Wrong || n.Ledger.PowerOn.Settles() != 0 {
		t.Errorf("%+v", n.Ledger)
	}

	c.must(state.Logout{Session: session})
	c.wantOwed(false, feedB)
	c.enter("n")
	c.must(state.PowerOnSettled{Term: 1, NodeID: id, Feed: feedB})
	c.wantOwed(false)
}

func TestPowerOn_Cancelled(t *testing.T) {
	for name, cancel := range map[string]func(*cluster, member.NodeID){
		"acknowledgement": func(c *cluster, id member.NodeID) {
			c.must(state.FenceAcknowledged{Term: 1, NodeID: id, Operator: "root"})
		},
		"newer fence": func(c *cluster, _ member.NodeID) {
			c.enter("n")
			c.must(state.FenceBegin{Term: 1, NodeID: c.expire("n")})
		},
		"fence by hand": func(c *cluster, _ member.NodeID) { c.must(state.FenceManual{Node: "n", StayOff: []string{"pdus"}}) },
	} {
		t.Run(name, func(t *testing.T) {
			c, id := switchedOff(t, 2)
			c.must(state.FenceSucceeded{Term: 1, NodeID: id})
			c.must(state.PowerOnStarted{Term: 1, NodeID: id, Feed: feedA, Until: 9})
			c.wantOwed(true, feedA, feedB)
			cancel(c, id)
			c.wantOwed(false)
			c.playAll(answered{"on", state.PowerOnStarted{Term: 1, NodeID: id, Feed: feedB, Until: 10}, reason.NotPending})
			if got := c.NextDeadline(); got != 9 {
				t.Errorf("the on that was sent counts until %d", got)
			}
		})
	}

	c, id := switchedOff(t, 2)
	c.must(state.FenceSucceeded{Term: 1, NodeID: id, StayOff: state.Box("pdus")})
	c.wantOwed(false)
}

// powerOn makes a command about the power-on. A node that is owed none gets a fence by hand.
func (c *chooser) powerOn(s *state.State) state.Command {
	feed, due := oneOf(c.pick, feedA, feedB), s.Members().PowerOnsDue()
	if len(due) == 0 {
		return state.FenceManual{Node: c.node(), PowerOn: []member.Feed{feedA, feedB}, NotBefore: s.Clock() + int64(c.pick(9))}
	}
	id := oneOf(c.pick, due...)
	n, _ := s.Members().Node(id.Node)
	switch c.pick(3) {
	case 0:
		return state.PowerOnStarted{Term: c.term(s), NodeID: id, Feed: feed, Clock: s.Clock(), Until: s.Clock() + 9}
	case 1:
		return state.PowerOnEnded{Term: c.term(s), NodeID: id, Until: n.Ledger.PowerOn.Running, Late: int64(c.pick(2)) * s.Clock()}
	}
	return state.PowerOnSettled{Term: c.term(s), NodeID: id, Feed: feed, Failure: oneOf(c.pick, "", "no answer")}
}
