// These tests make thousands of requests, so a check of the whole state after each would take many minutes.

//go:build !invariants

package state_test

import (
	"fmt"
	"testing"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

// finishJob lets a process of a user take a lock in so many lockspaces and log out with a minimum hold. After a refusal it logs out without one.
func (x *tenants) finishJob(node, process, user string, lockspaces int) reason.Reason {
	session := x.fast(x.loginOf(node, process, user)).Login.Number
	for i := range lockspaces {
		x.take(session, fmt.Sprint("jobs", i), 0, useLock, 1)
	}
	why := x.fast(state.Logout{Session: session, HoldUntil: 1 << 40}).Reason
	if why != reason.None {
		if held, _, _ := x.Locks().Held(lock.Session(session)); held != lockspaces {
			x.Fatalf("the session keeps %d locks after %v", held, why)
		}
		x.fast(state.Logout{Session: session})
	}
	return why
}

func TestReserve_MinimumHoldsSpareNeighbours(t *testing.T) {
	const limit = 512
	for _, user := range []string{"nobody", "root"} {
		for _, lockspaces := range []int{1, 100} {
			t.Run(fmt.Sprint(user, "/", lockspaces), func(t *testing.T) {
				x := newTenants(t, lock.UserLevel, state.Limits{Sessions: limit})
				for _, node := range tenantNodes {
					for n := 0; x.finishJob(node, "leak", user, lockspaces) == reason.None; n++ {
						if n > limit {
							t.Fatal("the holds have no limit")
						}
					}
				}
				x.restart()
				if n, _ := x.Holds(); n < limit/4*3-lockspaces || x.finishJob("a", "leak", user, lockspaces) == reason.None {
					t.Errorf("the leak stops too early, at %d holds, or continues after a snapshot", n)
				}
				for _, other := range []string{"root", "alice"} {
					if why := x.finishJob("a", "report", other, 1); why != reason.None {
						t.Errorf("the hold of %s: %v", other, why)
					}
				}
				x.must(state.EndHolds{Term: 1, Clock: 1 << 40})
				if why := x.finishJob("a", "leak", user, lockspaces); why != reason.None {
					t.Errorf("after the holds have ended: %v", why)
				}
				x.survives()
			})
		}
	}
}

// TestReserve_LeftoversCountForTheirUser: these ways to leave something behind take no refusal, so the user's next run gets it.
func TestReserve_LeftoversCountForTheirUser(t *testing.T) {
	persist := func(mode lock.Mode) use {
		return func(x *tenants, session uint64, lockspace uint32, id int) reason.Reason {
			if why := useLock(x, session, lockspace, id); why != reason.None {
				return why
			}
			if r := x.request(session, state.Request{Op: state.OpConvert, Lock: lock.ID(id), Mode: mode, Flags: lock.Persistent}); r.Outcome != lock.Granted {
				x.Fatalf("the conversion to %v: %+v", mode, r)
			}
			return reason.None
		}
	}
	withdraw := func(x *tenants, session uint64) {
		for sp := range x.Locks().Spaces(lock.Session(session)) {
			x.request(session, state.Request{Op: state.OpWithdraw, Lockspace: sp.Number, Name: []byte{0xff}})
		}
	}
	hold := func(x *tenants, session uint64) { x.fast(state.Logout{Session: session, HoldUntil: 1 << 40}) }
	for name, way := range map[string]struct {
		one use
		end func(x *tenants, session uint64)
	}{
		"same mode":        {one: persist(lock.EX)},
		"weaker mode":      {one: persist(lock.PR)},
		"withdrawn locks":  {useLock, withdraw},
		"withdrawn ranges": {useRange, withdraw},
		"held locks":       {useLock, hold},
		"held ranges":      {useRange, hold},
	} {
		for _, user := range []string{"nobody", "root"} {
			t.Run(name+"/"+user, func(t *testing.T) {
				x := newTenants(t, lock.UserLevel, state.Limits{Locks: tenantLocks})
				run := func() int {
					session := x.fast(x.loginOf("a", "leak", user)).Login.Number
					n := x.take(session, "leak", 0, way.one, 50)
					if way.end != nil {
						way.end(x, session)
					}
					x.fast(state.Logout{Session: session})
					return n
				}
				left := 0
				for n := 1; n > 0 && left <= tenantLocks; left += n {
					n = run()
				}
				if x.restart(); left < tenantLocks-tenantLocks/32 || run() > 0 {
					t.Errorf("the leak stops before the reserve, at %d, or continues after a snapshot", left)
				}
				x.wantNeighboursServed("root", "alice")
				x.survives()
			})
		}
	}
}

// delegateFile gets the delegation of the file of useRange in a lockspace. It returns the lockspace, the lock, and how many ranges may be served.
func (x *tenants) delegateFile(session uint64, name string) (lockspace uint32, id lock.ID, room int) {
	x.Helper()
	x.count++
	lockspace = x.request(session, state.Request{Op: state.OpJoin, Name: []byte(name)}).Number
	req, test := newLock(lockspace, x.count, 0), testOfFile()
	req.Name, test.Lockspace, test.Name = []byte(ranges.Delegation("file")), lockspace, []byte("file")
	if r := x.request(session, req); r.Outcome != lock.Granted {
		x.Fatalf("the delegation: %+v", r)
	}
	return lockspace, req.Lock, int(x.request(session, test).Number) - 1
}

// TestReserve_HandedBackRangesSpareNeighbours: the files were delegated while the table was empty.
func TestReserve_HandedBackRangesSpareNeighbours(t *testing.T) {
	x := newTenants(t, lock.UserLevel, state.Limits{Locks: tenantLocks})
	session := x.start("a", "nobody")
	var handBacks []func()
	for i := range 3 {
		lockspace, id, room := x.delegateFile(session, fmt.Sprint("files", i))
		if room < tenantLocks/32-1 {
			t.Fatalf("an empty table lets it serve %d ranges", room)
		}
		handBacks = append(handBacks, func() {
			for i := range room + 1 {
				if why := useRange(x, session, lockspace, i); why != reason.None {
					t.Fatalf("range %d is not taken back: %v", i, why)
				}
			}
			x.request(session, state.Request{Op: state.OpUnlock, Lock: id})
		})
	}
	idle, _, _ := x.delegateFile(session, "idle")
	x.take(session, "leak", 0, useLock, tenantLocks)
	test := testOfFile()
	test.Lockspace, test.Name = idle, []byte("file")
	if room := x.request(session, test).Number - 1; room != 0 {
		t.Errorf("at its step it may serve %d more ranges", room)
	}
	for _, handBack := range handBacks {
		handBack()
	}
	x.restart()
	x.wantNeighboursServed("root", "alice")

	// What it gives up repays its overdraft, and makes no room for it.
	owed := x.Locks().Overdraft(lock.Session(session))
	files := x.request(session, state.Request{Op: state.OpJoin, Name: []byte("files0")}).Number
	x.request(session, newRange(state.OpRangeUnlock, files, 0, 19))
	if now := x.Locks().Overdraft(lock.Session(session)); now != owed-10 || x.take(session, "leak", 0, useLock, 1) != 0 {
		t.Errorf("the overdraft is %d after %d, or the session gets a lock", now, owed)
	}
	x.survives()
	x.must(state.Logout{Session: session})
	if n := x.take(x.start("a", "nobody"), "leak", 0, useLock, 2*tenantLocks); n != tenantLocks-tenantLocks/32-6 {
		t.Errorf("after the logout there is room for %d locks", n)
	}
}

// TestRetained_StepsDoNotGrow: an application that leaves an orphan in each run makes no other one slower.
func TestRetained_StepsDoNotGrow(t *testing.T) {
	var steps [2]int
	for i, runs := range []int{100, 2500} {
		x := newTenants(t, lock.UserLevel, state.Limits{})
		x.request(x.daemons["b"], state.Request{Op: state.OpJoin, Name: []byte("fs")})
		if r := x.request(x.daemons["b"], state.Request{Op: state.OpMount, Lockspace: 1, Journals: 2}); r.Reason != reason.None {
			t.Fatalf("the mount: %+v", r)
		}
		first := x.count + 2
		run := func(user string, one use) {
			session := x.start("a", user)
			if x.take(session, "of "+user, 0, one, 1) != 1 {
				t.Fatalf("%s gets no lock", user)
			}
			x.fast(state.Logout{Session: session})
		}
		for range runs {
			run("nobody", useOrphan)
		}

		x.Retained().CountSteps(&steps[i])
		run("alice", useLock)
		run("", useOrphan)
		run("nobody", func(x *tenants, session uint64, lockspace uint32, _ int) reason.Reason {
			return x.request(session, newLock(lockspace, first, lock.Orphan)).Reason
		})
		x.Retained().CountSteps(nil)
		if n := len(x.Retained().All()); n != runs {
			t.Errorf("%d entries after %d runs", n, runs)
		}
		x.survives()
	}
	if steps[0] != steps[1] {
		t.Errorf("%d steps, and %d with 25 times as many retained entries", steps[0], steps[1])
	}
}
