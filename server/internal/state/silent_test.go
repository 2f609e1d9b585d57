package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

const shortLease, longLease = 10_000, 60_000

func raisedTo(t *testing.T, level uint32) *cluster {
	t.Helper()
	c := newCluster(t, state.Limits{})
	c.must(state.RaiseLevel{Term: 1, Level: level})
	return c
}

func daemonLogin(boot string) state.Login {
	l := login("n1", boot, 1)
	l.Flags = member.Unimportant
	return l
}

// holdLeases logs n1 in with one lock under the short lease, and one under the long lease.
func (c *cluster) holdLeases() uint64 {
	c.Helper()
	session := c.must(daemonLogin("boot1")).Login.Number
	for i, lease := range []uint32{shortLease, longLease} {
		space := c.ask(session, state.Request{Op: state.OpJoin, Name: []byte{'a' + byte(i)}, Policy: retained.PolicyLease, Lease: lease}).Number
		c.ask(session, state.Request{Op: state.OpLock, Lock: lock.ID(i + 1), Lockspace: space, Name: []byte("r"), Mode: lock.EX})
	}
	return session
}

func (c *cluster) silence(heard int64) state.Expire {
	return state.Expire{Term: c.Term(), NodeID: c.id("n1"), Seen: c.next, Heard: heard, Revocable: true}
}

func (c *cluster) wantLeft(locks int, node member.State) {
	c.Helper()
	if got := c.Locks().Counts().Locks; got != locks || c.nodeOf("n1").State != node {
		c.Fatalf("%d locks and n1 is %v, want %d and %v", got, c.nodeOf("n1").State, locks, node)
	}
	c.survives()
}

func TestSilent_ReturnKeepsEverything(t *testing.T) {
	for name, back := range map[string]func(*cluster) state.Command{
		"attach":   func(c *cluster) state.Command { return state.NodeReturn{Term: 1, NodeID: c.id("n1")} },
		"takeover": func(*cluster) state.Command { return daemonLogin("boot1") },
		"other":    func(*cluster) state.Command { return login("n1", "boot1", 2) },
	} {
		t.Run(name, func(t *testing.T) {
			c := raisedTo(t, 4)
			c.enter("n1")
			c.expire("n1")
			c.fence("n1")
			session, earlier := c.holdLeases(), c.nodeOf("n1").Fence
			c.must(c.silence(1))
			c.wantLeft(2, member.Expired)
			c.restart()
			c.rejects(daemonLogin("boot2"), reason.NotFenced)
			c.rejects(state.NodeReturn{Term: 0, NodeID: c.id("n1")}, reason.StaleTerm)
			c.rejects(state.NodeReturn{Term: 1, NodeID: member.NodeID{Node: "n1", Incarnation: 1}}, reason.NotPending)

			c.must(back(c))
			c.wantLeft(2, member.LoggedIn)
			if held, _, _ := c.Locks().Held(lock.Session(session)); held != 2 || c.nodeOf("n1").Fence.By != earlier.By {
				t.Errorf("the session has %d locks; fence %+v", held, c.nodeOf("n1").Fence)
			}
			if last := c.Events()[len(c.Events())-1]; last.Kind != state.NodeReturned || len(c.Vanished()) != 1 || c.Vanished()[0] == c.id("n1") {
				t.Errorf("event %+v, vanished %v", last, c.Vanished())
			}

			c.must(c.silence(2))
			c.rejects(state.LeaseEnded{Term: 1, NodeID: c.id("n1"), Silent: longLease, Heard: 1}, reason.NotPending)
			c.must(state.LeaseEnded{Term: 1, NodeID: c.id("n1"), Silent: longLease, Heard: 2})
			c.wantLeft(0, member.Fenced)
		})
	}
}

func TestSilent_TooLateToReturn(t *testing.T) {
	for name, end := range map[string]func(*cluster) (locks int, node member.State){
		"first lease": func(c *cluster) (int, member.State) {
			c.must(state.LeaseEnded{Term: 1, NodeID: c.id("n1"), Silent: shortLease})
			return 1, member.Expired
		},
		"forced": func(c *cluster) (int, member.State) {
			c.must(state.Expire{Term: 1, NodeID: c.id("n1"), Seen: c.next, Operator: "alice", Alive: true})
			return 2, member.Expired
		},
		"acknowledged": func(c *cluster) (int, member.State) {
			c.must(state.FenceAcknowledged{Term: 1, NodeID: c.id("n1"), Operator: "alice"})
			return 0, member.Fenced
		},
		"ordinary expiry": func(c *cluster) (int, member.State) {
			c.must(state.NodeReturn{Term: 1, NodeID: c.id("n1")})
			c.expire("n1")
			return 2, member.Expired
		},
		"log loss": func(c *cluster) (int, member.State) {
			c.must(state.OpenDoubt{Term: 1})
			return 2, member.Expired
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := raisedTo(t, 4)
			c.holdLeases()
			c.must(c.silence(0))
			locks, node := end(c)
			c.rejects(state.NodeReturn{Term: 1, NodeID: c.id("n1")}, reason.NotPending)
			if node == member.Expired {
				c.rejects(daemonLogin("boot1"), reason.NotFenced)
			}
			c.wantLeft(locks, node)
		})
	}
}

// A persistent lock must not become an orphan of a machine that has rebooted.
func TestSilent_RebootReleasesAtOnce(t *testing.T) {
	c := raisedTo(t, 4)
	persistent := lockOn("kept", lock.EX)
	persistent.Lock, persistent.Flags = 3, lock.Persistent
	c.expect(c.holdLeases(), persistent, reason.None)
	c.must(c.silence(0))
	c.must(state.FenceSucceeded{Term: 1, NodeID: c.id("n1"), By: "reboot"})
	c.wantLeft(0, member.Fenced)
}

func TestSilent_WhatNeedsAFenceIsNotRevocable(t *testing.T) {
	for name, hold := range map[string]func(*cluster){
		"orphan":    func(c *cluster) { c.leaveOrphan("n1", false) },
		"lockspace": func(c *cluster) { c.enter("n1") },
		"withdrawn": func(c *cluster) { c.withdrawAndLeave() },
	} {
		t.Run(name, func(t *testing.T) {
			c := raisedTo(t, 4)
			c.must(login("n1", "boot1", 5))
			hold(c)
			c.rejects(c.silence(0), reason.InUse)
			if c.expire("n1"); !c.NeedsAgents("n1") {
				t.Error("it is not fenced")
			}
		})
	}
}

// withdrawAndLeave leaves a lock of n1 that waits for a drop.
func (c *cluster) withdrawAndLeave() {
	c.Helper()
	session := c.enter("n1")
	c.expect(session, lockOn("r", lock.EX), reason.None)
	c.expect(session, state.Request{Op: state.OpWithdraw, Name: []byte("r")}, reason.None)
	c.must(state.Logout{Session: session})
}

func TestSilent_IdleNodeMayLogInAtOnce(t *testing.T) {
	c := raisedTo(t, 4)
	c.must(login("n1", "boot1", 5))
	c.withdrawAndLeave()
	c.expire("n1")
	c.fence("n1") // the withdrawn lock stays, and needs no second fence
	c.must(daemonLogin("boot1"))
	c.must(state.PauseFencing{Term: 1, Operator: "alice"})
	before := len(c.Events())
	c.must(c.silence(0))
	c.wantLeft(1, member.Fenced)
	if first := c.Events()[before]; first.Kind != state.NodeExpired {
		t.Errorf("event %+v", first)
	}
	c.must(daemonLogin("boot1"))
}

func TestAcknowledge_ReleasesWhatAnAbsentNodeHasLeft(t *testing.T) {
	for name, leave := range map[string]func(*cluster){
		"orphan":    func(c *cluster) { c.leaveOrphan("n1", false) },
		"withdrawn": func(c *cluster) { c.withdrawAndLeave() },
	} {
		t.Run(name, func(t *testing.T) {
			c := raisedTo(t, 3)
			ack := func(incarnation uint64) state.Command {
				return state.FenceAcknowledged{Term: 1, NodeID: member.NodeID{Node: "n1", Incarnation: incarnation}, Operator: "alice"}
			}
			leave(c)
			c.rejects(ack(1), reason.NotPending)
			c.must(state.RaiseLevel{Term: 1, Level: 4})
			session := c.must(daemonLogin("boot1")).Login.Number
			c.rejects(ack(2), reason.NotPending)
			c.must(state.Logout{Session: session})
			c.rejects(ack(1), reason.NotPending)
			c.wantLeft(1, member.LoggedOut)
			c.must(ack(2))
			c.wantLeft(0, member.LoggedOut)
			c.rejects(ack(2), reason.NotPending)
		})
	}
}

func TestAcknowledge_JournalIsStillReplayed(t *testing.T) {
	c := raisedTo(t, 4)
	session := c.enter("n1")
	c.expect(session, state.Request{Op: state.OpMount, Journals: 2}, reason.None)
	c.expect(session, state.Request{Op: state.OpMounted}, reason.None)
	c.expect(session, lockOn("r", lock.EX), reason.None)
	c.must(state.Logout{Session: session, Ended: true})
	c.rejects(state.FenceAcknowledged{Term: 1, NodeID: c.id("n1"), Operator: "alice"}, reason.NotPending)
	c.wantLeft(1, member.LoggedOut)
}

// The job has finished, whatever became of its machine. Without the hold another host would run it again.
func TestAcknowledge_EndsNoMinimumHold(t *testing.T) {
	c := raisedTo(t, 4)
	session := c.enter("n1")
	c.expect(session, lockOn("job", lock.EX), reason.None)
	c.must(state.Logout{Session: session, HoldUntil: 1000})
	c.rejects(state.FenceAcknowledged{Term: 1, NodeID: c.id("n1"), Operator: "alice"}, reason.NotPending)
	c.leaveOrphan("n1", false)
	c.wantLeft(2, member.LoggedOut)
	c.must(state.FenceAcknowledged{Term: 1, NodeID: c.id("n1"), Operator: "alice"})
	c.wantLeft(1, member.LoggedOut)
}

// Withdrawn locks protect data that nobody has recovered. An acknowledgement in place of a fence says nothing about that.
func TestAcknowledge_OfAFailureKeepsWithdrawnLocks(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		c := raisedTo(t, 4)
		session := c.enter("n1")
		manual := c.ask(session, state.Request{Op: state.OpJoin, Name: []byte("manual"), Policy: retained.PolicyManual}).Number
		c.ask(session, state.Request{Op: state.OpLock, Lock: 9, Lockspace: manual, Name: []byte("m"), Mode: lock.EX})
		c.expect(session, lockOn("r", lock.EX), reason.None)
		c.expect(session, state.Request{Op: state.OpWithdraw, Name: []byte("r")}, reason.None)
		if c.expire("n1"); fenced {
			c.fence("n1")
		}
		for _, left := range []int{1, 0} {
			c.must(state.FenceAcknowledged{Term: 1, NodeID: c.id("n1"), Operator: "alice"})
			c.wantLeft(left, member.Fenced)
		}
	}
}

// During possible log loss the first acknowledgement stands for a fence, which keeps withdrawn locks.
func TestSilent_AcknowledgementInDoubtKeepsWithdrawnLocks(t *testing.T) {
	c := raisedTo(t, 4)
	c.withdrawAndLeave()
	c.must(state.OpenDoubt{Term: 1})
	for _, want := range []int{1, 0} {
		c.must(state.FenceAcknowledged{Term: 1, NodeID: c.id("n1"), Operator: "alice"})
		if got := c.Locks().Counts().Locks; got != want {
			t.Errorf("%d locks are left, want %d", got, want)
		}
	}
}
