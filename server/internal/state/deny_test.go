package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

// TestDeny_deadlock: a session whose request is the victim of a deadlock is told the cycle of
// waits. The request is not denied if the deadlock is not there any more. The text is part of the digest, so it escapes a character
// of Unicode 16 as release 0.5.0 does.
func TestDeny_deadlock(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, b := c.enter("a"), c.enter("b")
	ask := func(session uint64, id lock.ID, name string, mode lock.Mode) {
		req := lockOn(name, mode)
		req.Lock = id
		req.Owner = 7
		c.ask(session, req)
	}
	ask(a, 1, "x", lock.PR)
	ask(b, 1, "yé\U0001FAE9", lock.PR)
	ask(a, 2, "yé\U0001FAE9", lock.EX)
	ask(b, 2, "x", lock.EX)
	cycles, _ := c.Locks().Deadlocks(100, true)
	if len(cycles) != 1 {
		t.Fatalf("%d deadlocks", len(cycles))
	}
	d, _ := cycles[0].Denial()
	deny := state.Deny{Term: 1, Session: uint64(d.Session), Lock: d.ID, Reason: d.Reason, Since: d.Since, Cycle: d.Cycle}

	c.playAll(answered{"old master", state.Deny{Term: 0, Session: deny.Session, Lock: deny.Lock, Reason: deny.Reason}, reason.StaleTerm})
	r := c.must(deny)
	want := `node b (session 2, owner 7) waits for EX on gfs/"x" held in PR by node a (session 1, owner 7), ` +
		`which waits for EX on gfs/"yé\U0001fae9" held in PR by node b (session 2, owner 7)`
	if len(r.Events) != 1 || r.Events[0].Kind != lock.EventDenied || r.Events[0].Detail != want {
		t.Errorf("events %+v, want the detail %s", r.Events, want)
	}
	c.playAll(answered{"again", deny, reason.NotHeld})
}

// TestDeny_several: one command ends several waits, also if the first one is over.
func TestDeny_several(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a := c.enter("a")
	c.ask(a, lockOn("x", lock.EX))
	deny := state.Deny{Term: 1, Session: a, Lock: 99, Reason: reason.TimedOut}
	for id := lock.ID(2); id < 5; id++ {
		req := lockOn("x", lock.EX)
		req.Lock, req.Flags, req.Timeout = id, lock.Timeout, 20
		if reply := c.ask(a, req); reply.Outcome != lock.Queued {
			t.Fatalf("a request is answered with %+v", reply)
		}
		deny.More = append(deny.More, state.EndedWait{Session: a, Lock: id})
	}
	if r := c.must(deny); len(r.Events) != 3 || c.Locks().Counts().Waiting != 0 {
		t.Errorf("events %+v, and %d requests wait", r.Events, c.Locks().Counts().Waiting)
	}
	c.playAll(answered{"again", deny, reason.NotHeld})
}
