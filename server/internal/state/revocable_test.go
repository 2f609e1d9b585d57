//go:build e2e

package state_test

import (
	"slices"
	"strconv"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

func (c *cluster) lastEvent() state.Event { return c.Events()[len(c.Events())-1] }

func (c *cluster) acknowledgement(node string) state.FenceAcknowledged {
	return state.FenceAcknowledged{Term: c.Term(), NodeID: c.id(node), Operator: "alice"}
}

// leaveLeasedOrphan lets a session of n1 take a persistent lock under a lease, and log out.
func (c *cluster) leaveLeasedOrphan() {
	c.Helper()
	session, req := c.must(login("n1", "boot1", 8)).Login.Number, lockOn("orphan", lock.EX)
	req.Lockspace = c.ask(session, state.Request{Op: state.OpJoin, Name: []byte("leased"), Policy: retained.PolicyLease, Lease: longLease}).Number
	req.Flags = lock.Persistent
	c.ask(session, req)
	c.must(state.Logout{Session: session})
}

func TestRevocable_OnlyAnOperatorsExpiryOfThatIncarnationEndsIt(t *testing.T) {
	c := raisedTo(t, 5)
	c.must(state.Logout{Session: c.must(daemonLogin("boot1")).Login.Number})
	earlier := c.id("n1")
	c.holdLeases()
	c.leaveLeasedOrphan()
	c.must(c.silence(0))

	c.rejects(c.silence(0), reason.WrongState)
	c.rejects(state.Expire{Term: 1, NodeID: earlier, Seen: c.next, Operator: "alice"}, reason.StaleIncarnation)
	if r := c.do(state.FenceSucceeded{Term: 1, NodeID: earlier, By: "power"}); r.Reason == reason.None || !c.MayReturn("n1") {
		t.Fatalf("fence of the earlier incarnation: %q; may return: %v", r.Reason, c.MayReturn("n1"))
	}

	c.must(state.Expire{Term: 1, NodeID: c.id("n1"), Seen: c.next, Operator: "alice"})
	if e, f := c.lastEvent(), c.nodeOf("n1").Fence; f.Revocable || f.Operator != "alice" || e.Kind != state.NodeExpired || e.By != "alice" {
		t.Errorf("fence %+v, event %+v", f, e)
	}
}

func TestRevocable_ReturnIsASignOfLife(t *testing.T) {
	c := raisedTo(t, 5)
	c.holdLeases()
	expiry := c.silence(0)
	c.must(expiry)
	c.must(state.NodeReturn{Term: 1, NodeID: c.id("n1")})
	c.rejects(expiry, reason.Alive)
	c.must(c.silence(0))
}

func TestRevocable_LoginOfTheSameMachineReturnsEvenIfItIsRejected(t *testing.T) {
	c := raisedTo(t, 5)
	c.holdLeases()
	c.must(c.silence(0))
	copied := daemonLogin("boot1")
	copied.Hardware = "name=other"
	c.rejects(copied, reason.NotFenced)
	c.wantLeft(2, member.Expired)

	program := login("n1", "boot1", 2)
	program.Program.Daemon = 99
	if r := c.do(program); r.Reason != reason.NoSession || r.Node != "n1" {
		t.Errorf("the result does not name the node that has returned: %+v", r)
	}
	c.wantLeft(2, member.LoggedIn)
}

// The node has no stream then, so it learns of the denials when it attaches again.
func TestRevocable_DeniedRangesAreKeptInTheOrderOfTheRequests(t *testing.T) {
	c := raisedTo(t, 5)
	holder, first, second := enterLeased(c, "n2", 1), enterLeased(c, "n1", 1), enterLeased(c, "n1", 2)
	for _, session := range []uint64{holder, second, first} {
		c.expect(session, rangeOn(lock.EX), reason.None)
	}
	seen := c.Index()
	r := c.must(c.silence(0))
	if len(r.Events) != 2 || uint64(r.Events[0].Session) != second || uint64(r.Events[1].Session) != first || len(r.Waits) != 2 {
		t.Errorf("events %+v, ended waits %+v", r.Events, r.Waits)
	}
	c.restart()
	c.must(state.NodeReturn{Term: 1, NodeID: c.id("n1")})
	if missed := c.Locks().Changed(lock.Session(first), seen, nil); len(missed) != 1 || missed[0].Reason != reason.NodeExpired {
		t.Errorf("the session has missed %+v", missed)
	}
}

func TestRevocable_DoubtRestartsOnlyLeasesThatMayHaveBeenRenewed(t *testing.T) {
	c := raisedTo(t, 5)
	c.holdLeases()
	c.enter("n2")
	c.must(c.silence(100))
	c.must(state.Expire{Term: 1, NodeID: c.id("n2"), Seen: c.next, Heard: 100})
	c.must(state.ClockAdvanced{Term: 1, Clock: 5000})
	for _, term := range []uint64{1000, 2000} {
		c.openDoubt(term)
		if revocable, final := c.nodeOf("n1").Fence.Heard, c.nodeOf("n2").Fence.Heard; revocable != 5000 || final != 100 {
			t.Errorf("the revocable expiry counts from %d, the final one from %d", revocable, final)
		}
		if got := c.Doubt().Revocable; !slices.Equal(got, []member.NodeID{c.id("n1")}) {
			t.Errorf("the doubt lists %v", got)
		}
	}
}

func TestRevocable_ExpiryDuringADoubtOutlastsALaterUpgrade(t *testing.T) {
	c := raisedTo(t, 5)
	c.holdLeases()
	c.must(state.OpenDoubt{Term: 1})
	c.must(c.silence(0))
	c.must(state.RaiseLevel{Term: 1, Level: 6})
	c.must(state.CloseDoubt{Term: 1, MountsLost: true})
	c.must(state.NodeReturn{Term: 1, NodeID: c.id("n1")})
}

func TestLeftBy_CountsWhatWaitsForTheNode(t *testing.T) {
	orphan := func(c *cluster) {
		session, space := c.join("n1", "fenced", retained.PolicyFence, 0)
		c.ask(session, state.Request{Op: state.OpLock, Lock: 1, Lockspace: space, Name: []byte("r"), Mode: lock.EX, Flags: lock.Persistent})
		c.must(state.Logout{Session: session})
	}
	for name, x := range map[string]struct {
		leave          func(*cluster)
		leases, others bool
	}{
		"lease":  {(*cluster).leaveLeasedOrphan, true, false},
		"orphan": {orphan, false, true},
		"both":   {func(c *cluster) { c.leaveLeasedOrphan(); orphan(c) }, true, true},
		"minimum hold": {leave: func(c *cluster) {
			session := c.enter("n1")
			c.expect(session, lockOn("job", lock.EX), reason.None)
			c.must(state.Logout{Session: session, HoldUntil: 1000})
		}},
		"released in steps": {leave: func(c *cluster) {
			g := group(c.enter("n1"), 0)
			for i := range uint64(9000) {
				req := lockOn(strconv.FormatUint(i, 10), lock.EX)
				req.Seq, req.Lock = i+2, lock.ID(i+1)
				g.Requests = append(g.Requests, req)
			}
			c.must(batch(g))
			if !c.must(state.Logout{Session: g.Session}).Releasing {
				c.Fatal("all locks are released at once")
			}
		}},
	} {
		c := raisedTo(t, 5)
		x.leave(c)
		if leases, others := c.LeftBy("n1"); leases != x.leases || others != x.others {
			t.Errorf("%s: leases: %v, others: %v", name, leases, others)
		}
	}
}

func TestAcknowledge_ReleasesWithdrawnLocksOnlyAfterTheFenceAndInItsTerm(t *testing.T) {
	c := raisedTo(t, 5)
	c.must(login("n1", "boot1", 5))
	c.withdrawAndLeave()
	c.expire("n1")
	c.must(c.acknowledgement("n1"))
	c.wantLeft(1, member.Fenced)

	c.rejects(state.FenceAcknowledged{Term: 0, NodeID: c.id("n1"), Operator: "bob"}, reason.StaleTerm)
	c.wantLeft(1, member.Fenced)
	c.must(state.FenceAcknowledged{Term: 1, NodeID: c.id("n1"), Operator: "bob"})
	c.wantLeft(0, member.Fenced)
	if e := c.lastEvent(); e.Kind != state.NodeAcknowledged || e.By != "bob" {
		t.Errorf("event %+v", e)
	}
}
