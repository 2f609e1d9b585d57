package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// ackLatest returns the acknowledgement of a node's latest fence, if it has had one.
func (c *cluster) ackLatest(node string) state.FenceAcknowledged {
	return state.FenceAcknowledged{Term: c.Term(), NodeID: member.NodeID{Node: node, Incarnation: c.nodeOf(node).Fence.Incarnation}, Operator: "op"}
}

// The log has neither the lock of node a nor its lockspace.
func TestManual_LostGrantWaitsForTheOperator(t *testing.T) {
	fenced := func(c *cluster) { c.expire("a"); c.fence("a") }
	bootsAs := func(flags member.SessionFlags, boot string) func(*cluster) {
		return func(c *cluster) {
			c.must(state.Logout{Session: 1})
			l := login("a", boot, 2)
			l.Flags = flags
			c.must(l)
		}
	}
	fallsSilent := func(flags member.SessionFlags) func(*cluster) {
		return func(c *cluster) {
			bootsAs(member.Unimportant|flags, "boot1")(c)
			c.must(state.Expire{Term: c.Term(), NodeID: c.id("a"), Seen: c.next, Revocable: true})
		}
	}
	for name, x := range map[string]struct {
		level       uint32
		inDoubt     func(*cluster)
		lost, waits bool
	}{
		"fenced":           {6, fenced, true, true},
		"rebooted":         {6, bootsAs(0, "boot2"), true, true},
		"level 5":          {5, fenced, true, false},
		"silent":           {6, fallsSilent(0), true, true},
		"silent, unfenced": {6, fallsSilent(member.Unfenced), true, false},
		"nothing is lost":  {6, fenced, false, false},
		"same boot":        {6, bootsAs(0, "boot1"), true, false},
		"unfenced":         {6, bootsAs(member.Unfenced, "boot2"), true, false},
		"lock server":      {6, func(c *cluster) { c.must(state.ServerEntered{Server: "s2", BootID: "boot2"}) }, true, false},
		"acknowledged": {6, func(c *cluster) {
			c.expire("a")
			c.must(c.ackLatest("a"))
			c.must(login("a", "boot2", 2))
		}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClusterAt(t, x.level)
			c.enter("a")
			b := c.enter("b")
			c.openDoubt(1000)
			x.inDoubt(c)
			c.survives()
			c.must(state.CloseDoubt{Term: 1000, MountsLost: x.lost})
			if c.NeedsOperator("a") || c.ask(b, lockOn("x", lock.EX)).Outcome != lock.Granted {
				t.Fatal("a cluster without the policy manual waits")
			}

			_, space := c.join("b", "kept", retained.PolicyManual, 0)
			for _, req := range []state.Request{
				{Op: state.OpLock, Lock: 2, Name: []byte("x"), Mode: lock.EX},
				{Op: state.OpLock, Lock: 3, Name: []byte("y"), Mode: lock.EX, Flags: lock.Recovery},
				{Op: state.OpRangeLock, Lock: 4, Name: []byte("f"), Mode: lock.EX},
				{Op: state.OpMount, Journals: 1},
			} {
				req.Lockspace = space
				if reply := c.ask(b, req); reply.Reason != reason.None || (reply.Outcome == lock.Queued) != x.waits {
					t.Errorf("%+v is answered %+v", req, reply)
				}
			}
			if c.NeedsOperator("a") != x.waits {
				t.Errorf("the operator is needed: %v", !x.waits)
			}
			c.survives()
			if !x.waits {
				return
			}

			c.restart()
			c.rejects(c.ackLatest("b"), reason.NotPending)
			if r := c.must(c.ackLatest("a")); len(r.Events) < 2 || len(r.Journals) != 1 || c.NeedsOperator("a") {
				t.Errorf("the acknowledgement brought %+v and %+v", r.Events, r.Journals)
			}
			c.survives()
		})
	}
}

// A job that does not wait is gone, with its lockspace, before the operator looks.
func TestManual_AcknowledgementOutlastsTheLockspace(t *testing.T) {
	c := newClusterAt(t, 6)
	c.enter("b")
	loseEntries := func(term uint64, boot string) {
		c.openDoubt(term)
		session := c.must(login("a", boot, 1)).Login.Number
		c.must(state.CloseDoubt{Term: term, MountsLost: true})
		c.must(state.Logout{Session: session})
	}
	try := func(want reason.Reason) {
		session := c.must(login("b", "boot1", 2)).Login.Number
		req := lockOn("x", lock.EX)
		req.Lockspace = c.ask(session, state.Request{Op: state.OpJoin, Name: []byte("kept"), Policy: retained.PolicyManual}).Number
		req.Flags = lock.NoQueue
		if reply := c.ask(session, req); reply.Reason != want {
			t.Fatalf("the request is answered %+v", reply)
		}
		c.must(state.Logout{Session: session})
	}

	loseEntries(1000, "boot2")
	try(reason.TryFailed)
	c.restart()
	if !c.NeedsOperator("a") {
		t.Fatal("nothing tells why the request has failed")
	}
	c.must(c.ackLatest("a"))
	try(reason.None)

	loseEntries(2000, "boot3")
	if c.NeedsOperator("a") {
		t.Error("the operator is asked although no lockspace has waited")
	}
}

// Holders can still give way meanwhile, and each failed machine needs its own acknowledgement.
func TestManual_ReleaseGrantsNothingBeforeTheLastAcknowledgement(t *testing.T) {
	c := newClusterAt(t, 6)
	b, space := c.join("b", "kept", retained.PolicyManual, 0)
	askRange := func(op state.Op, id lock.ID, owner uint64, mode lock.Mode) lock.Outcome {
		return c.expect(b, state.Request{Op: op, Lock: id, Name: []byte("f"), Mode: mode, Range: state.Range{Owner: owner}}, reason.None).Outcome
	}
	c.ask(b, lockOn("x", lock.EX))
	askRange(state.OpRangeLock, 2, 1, lock.EX)
	askRange(state.OpRangeLock, 3, 2, lock.PR)
	c.openDoubt(1000)
	c.must(login("a1", "boot2", 1))
	c.must(login("a2", "boot2", 1))
	c.must(state.CloseDoubt{Term: 1000, MountsLost: true})

	if r := c.ask(b, state.Request{Op: state.OpConvert, Lock: 1, Mode: lock.PR}); r.Outcome != lock.Granted {
		t.Errorf("a weaker mode is answered %+v", r)
	}
	if got := askRange(state.OpRangeLock, 4, 1, lock.PR); got != lock.Granted {
		t.Errorf("a weaker range is answered %v", got)
	}
	c.ask(b, state.Request{Op: state.OpRangeLock, Lock: 5, Lockspace: space, Name: []byte("g"), Mode: lock.EX, Range: state.Range{Owner: 1}})
	c.must(c.ackLatest("a1"))
	if got := c.Locks().Ranges().Counts(); got != (byterange.Counts{Ranges: 1, Waiting: 2, Files: 2, Owners: 2}) {
		t.Errorf("before the last acknowledgement: %+v", got)
	}
	for w := range c.Locks().Ranges().Waits() {
		for by := range c.Locks().Ranges().Blockers(w) {
			t.Errorf("a request that waits only for the operator is listed behind %+v", by)
		}
	}
	if r := c.must(c.ackLatest("a2")); len(r.Events) != 2 {
		t.Errorf("the last one brought %+v", r.Events)
	}
}

// A lock server that is stopped right after a reboot logs the earlier boot out, so no expiry shows that the machine has crashed.
func TestManual_OrphansOutlastARebootWithoutAShutdown(t *testing.T) {
	for name, x := range map[string]struct {
		level          uint32
		policy         retained.Policy
		shutdown, kept bool
	}{
		"crash":        {6, retained.PolicyManual, false, true},
		"shutdown":     {6, retained.PolicyManual, true, false},
		"other policy": {6, retained.PolicyFence, false, false},
		"level 5":      {5, retained.PolicyManual, false, false},
	} {
		c := newClusterAt(t, x.level)
		enter := func(boot string) {
			c.must(state.ServerEntered{Server: "a", BootID: boot, Hardware: physical, Follows: true})
		}
		enter("boot1")
		l := login("a", "boot1", 1)
		l.Hardware = physical
		session, req := c.must(l).Login.Number, lockOn("x", lock.EX)
		req.Flags = lock.Persistent
		c.expect(session, state.Request{Op: state.OpJoin, Name: []byte("kept"), Policy: x.policy}, reason.None)
		c.expect(session, req, reason.None)
		c.must(state.Logout{Session: session, Shutdown: x.shutdown})
		c.must(state.ServerLeft{Server: "a"})
		enter("boot2")
		c.survives()
		if kept := c.Retained().In(1); kept != x.kept || c.NeedsOperator("a") != x.kept {
			t.Errorf("%s: the orphan is kept: %v, for the operator: %v", name, kept, c.NeedsOperator("a"))
		}
		if x.kept {
			c.must(c.ackLatest("a"))
		}
		if c.Retained().In(1) {
			t.Errorf("%s: the orphan is never released", name)
		}
	}
}
