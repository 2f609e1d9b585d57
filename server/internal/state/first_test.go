package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// start returns the login of a job that asks for the lock "job" in a lockspace.
func (d *daemonNode) start(id byte, lockspace string) state.Login {
	c := login("n1", "boot1", id)
	c.Program = member.Program{Daemon: d.daemon, PID: uint32(id), User: "root", Lockspaces: []string{"jobs"}}
	c.First = []state.Request{{Op: state.OpJoin, Name: []byte(lockspace)}, {Op: state.OpLock, Lock: 1, Name: []byte("job"), Mode: lock.EX}}
	return c
}

func TestLogin_OneEntryStartsAJobAndOneEndsIt(t *testing.T) {
	d := newDaemonNode(t)
	d.apply(state.RaiseLevel{Term: 1, Level: state.FirstLevel})
	holder, waiter := d.apply(d.start(3, "jobs")), d.apply(d.start(4, "jobs"))
	if r := holder.Replies; len(r) != 2 || r[0].Outcome != lock.Joined || r[1].Outcome != lock.Granted || r[1].Seq != 2 {
		t.Fatalf("the first job gets %+v", r)
	}
	if r := waiter.Replies; len(r) != 2 || r[1].Outcome != lock.Queued {
		t.Fatalf("the second job gets %+v", r)
	}
	if e := d.apply(state.Logout{Session: holder.Login.Number}).Events; len(e) != 1 || uint64(e[0].Session) != waiter.Login.Number || e[0].Kind != lock.EventGranted {
		t.Errorf("the logout causes %+v", e)
	}
	if r := d.apply(d.start(5, "other")).Replies; len(r) != 1 || r[0].Reason != reason.Permission {
		t.Errorf("a job outside its lockspace gets %+v", r)
	}
}

func TestLogin_ARepetitionAppliesNoRequestAndTellsNoGrant(t *testing.T) {
	d := newDaemonNode(t)
	d.apply(state.RaiseLevel{Term: 1, Level: state.FirstLevel})
	session := d.apply(d.start(3, "jobs")).Login.Number
	if again := d.apply(d.start(3, "jobs")); again.Login.Number != session || len(again.Replies) != 0 || d.Applied(session) != 2 {
		t.Errorf("the repetition gets %+v, and %d requests are applied", again, d.Applied(session))
	}
	if r := d.RepeatFirst(session, 2); len(r) != 2 || r[0].Outcome != lock.Joined || r[1].Outcome != lock.Queued || r[1].Token != 0 {
		t.Errorf("the repeated replies are %+v", r)
	}

	plain := d.start(4, "jobs")
	plain.First = nil
	session = d.apply(plain).Login.Number
	if d.apply(d.start(4, "jobs")); d.Applied(session) != 0 || d.RepeatFirst(session, 2) != nil {
		t.Errorf("a late login has applied %d requests", d.Applied(session))
	}
}

func TestJoin_RefusesAnOptionThatTheLockspaceLacks(t *testing.T) {
	for _, flag := range []lock.Flags{state.JoinKeepValues, state.JoinFairRanges} {
		d := newDaemonNode(t)
		join := func(name string, flags lock.Flags) reason.Reason {
			return d.request(1, state.Request{Op: state.OpJoin, Name: []byte(name), Flags: flags}).Reason
		}
		d.apply(state.RaiseLevel{Term: 1, Level: 6})
		before := join("jobs", flag)
		d.apply(state.RaiseLevel{Term: 1, Level: 7})
		got := [...]reason.Reason{before, join("jobs", flag), join("new", flag), join("new", flag), join("new", 0)}
		if got != [...]reason.Reason{1: reason.Policy, 4: reason.None} {
			t.Errorf("flag %#x: %v", flag, got)
		}
	}
}
