package lock

import (
	"testing"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

func TestDropValues_LeavesOnlyTheName(t *testing.T) {
	table, name := opened(t, 3), []byte("orders")
	table.SetLevel(dropLevel)
	join := func(s Session) uint32 { return table.Join(s, JoinRequest{Name: name, KeepValues: true}).Number }
	drop := func(want reason.Reason) {
		t.Helper()
		if got := table.DropValues(name); got != want || deepCheck(table) != nil {
			t.Fatalf("%v, want %v; %v", got, want, deepCheck(table))
		}
	}
	restart := func() {
		t.Helper()
		var err error
		if table, err = restored(table.Clone(table.retained)); err != nil {
			t.Fatal(err)
		}
		table.SetLevel(dropLevel)
	}
	drop(reason.NoLockspace)

	// A first write that may be lost keeps the lockspace, without any resource.
	table.Lock(1, LockRequest{ID: 1, Lockspace: join(1), Name: []byte("r"), Mode: EX})
	drop(reason.InUse)
	table.Fail(member.NodeID{Node: "1", Incarnation: 1}, func(uint32) int { return retained.NoJournal })
	table.Close(1)
	drop(reason.InUse)
	table.retained.FenceSucceeded("1")
	table.ReleaseRetained()
	drop(reason.None)
	drop(reason.NoLockspace)

	restart()
	number := join(2)
	restart()
	if r := table.Lock(2, LockRequest{ID: 1, Lockspace: number, Name: []byte("r"), Mode: EX, Flags: ValBlk}); r.Status&ValNotValid == 0 {
		t.Errorf("after the drop: %+v", r)
	}
	table.Close(2)
	drop(reason.NoLockspace)
	if n := table.ResourcesIn(number); n != 0 {
		t.Errorf("%d resources", n)
	}
	if sp := table.Space(table.Join(3, JoinRequest{Name: name}).Number); sp.AfterDrop {
		t.Errorf("without KeepValues: %+v", sp)
	}

	table.dropped = "short"
	if _, err := restored(table); err == nil {
		t.Error("a snapshot with a damaged filter is accepted")
	}
}

func TestJoin_DisplacesOnlyLockspacesWithoutValues(t *testing.T) {
	table, session := opened(t, 40), Session(0)
	table.SetLevel(dropLevel - 1)
	// run ends with EX and without an unlock, so the first write may be lost. It writes the value first, if there is one.
	run := func(name string, value []byte) Reply {
		session++
		defer table.Close(session)
		joined := table.Join(session, JoinRequest{Name: []byte(name), KeepValues: true})
		if joined.Outcome != Joined {
			return joined
		}
		r := table.Lock(session, LockRequest{ID: 1, Lockspace: joined.Number, Name: []byte("r"), Mode: EX, Flags: ValBlk})
		if value != nil {
			table.Unlock(session, UnlockRequest{ID: 1, Flags: ValBlk, Value: value})
		}
		return r
	}
	want := func(name string, why reason.Reason, lockspaces int) Reply {
		t.Helper()
		r := run(name, nil)
		if r.Reason != why || table.Counts().Lockspaces != lockspaces || deepCheck(table) != nil {
			t.Fatalf("%s: %+v with %+v; %v", name, r, table.Counts(), deepCheck(table))
		}
		return r
	}
	table.SetLimits(Limits{Lockspaces: 3})
	run("written", []byte{7})
	want("first", reason.None, 3)
	want("second", reason.MaxLockspaces, 3)
	table.SetLevel(dropLevel)
	if table.Full().Lockspaces {
		t.Error("the table counts as full")
	}
	want("second", reason.None, 3)
	table.SetLimits(Limits{Lockspaces: 8})
	want("third", reason.None, 4)
	want("fourth", reason.None, 4)
	if r := want("written", reason.None, 4); r.Status&ValNotValid != 0 || r.Value[0] != 7 {
		t.Errorf("the written block: %+v", r)
	}
	if r := want("first", reason.None, 3); r.Status&ValNotValid == 0 {
		t.Errorf("the lost write: %+v", r)
	}
	table.DropValues([]byte("fourth"))
	if table.ResourcesIn(2) != 1 || table.DropValues([]byte("written")) != reason.None || table.Counts().Resources != 0 || table.Full().Lockspaces {
		t.Errorf("after the drop: %+v", table.Counts())
	}
}
