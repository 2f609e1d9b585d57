package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

// TestLogin_LateRequestOfTheFormerProcess: a request of a process that has ended comes after the next one has
// taken its session over. It changes nothing, and the next process does not get its reply.
func TestLogin_LateRequestOfTheFormerProcess(t *testing.T) {
	c := newCluster(t, state.Limits{})
	session := c.enter("a")
	other := c.enter("b")
	file := func(owner uint64) state.Request {
		return state.Request{Op: state.OpRangeLock, Lock: 7, Lockspace: 1, Name: []byte("file"), Mode: lock.EX, Range: state.Range{Owner: owner, End: 9}}
	}
	c.ask(other, file(1))
	if r := c.ask(session, file(2)); r.Outcome != lock.Queued {
		t.Fatalf("the range is not held: %+v", r)
	}
	applied := c.Applied(session)

	again := login("a", "boot1", 1)
	n, _ := c.Members().Node("a")
	x, _ := c.Members().Session(session)
	again.BootID, again.LoginID, again.TakesOver = n.BootID, x.LoginID, true
	if got := c.must(again).Login.Number; got != session {
		t.Fatalf("session %d, want %d", got, session)
	}

	c.ask(other, state.Request{Op: state.OpRangeClose, Lockspace: 1, Range: state.Range{Owner: 1}})
	if n := c.Locks().Counts().Ranges.Ranges; n != 0 {
		t.Errorf("%d ranges are held, one for a request of the former process", n)
	}

	late := state.Request{Seq: applied + 1, Op: state.OpLock, Lock: 1, Lockspace: 1, Name: []byte("r"), Mode: lock.EX}
	if r := c.must(batch(group(session, applied, late))); len(r.Replies) != 0 {
		t.Errorf("the late request is answered: %+v", r.Replies)
	}
	if r := c.ask(session, state.Request{Op: state.OpLock, Lock: 2, Lockspace: 1, Name: []byte("r"), Mode: lock.EX}); r.Outcome != lock.Granted || r.Reason != reason.None {
		t.Errorf("a new request: %+v", r)
	}
}
