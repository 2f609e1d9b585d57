package lock

import "testing"

// withCrowd returns a table in which session 1 has n shared locks on a resource, and n owners of session 2 wait for it.
func withCrowd(t *testing.T, n int) *Table {
	x := opened(t, 2)
	for s, mode := range []Mode{PR, EX} {
		for i := 1; i <= n; i++ {
			x.Lock(Session(s+1), LockRequest{ID: ID(i), Lockspace: 1, Name: []byte("r"), Mode: mode, WaitOptions: WaitOptions{Owner: uint64(i)}})
		}
	}
	return x
}

func TestDeadlocks_NoWorkBeyondBudget(t *testing.T) {
	x := withCrowd(t, 500)
	complete := false
	if n := testing.AllocsPerRun(1, func() { _, complete = x.Deadlocks(100, false) }); complete || n > 100 {
		t.Errorf("%v allocations with a budget of 100, complete: %v", n, complete)
	}
	if _, complete = x.Deadlocks(2000, false); !complete {
		t.Error("the search is incomplete with a sufficient budget")
	}
}

func TestWalk_ManyHoldersAndWaiters(t *testing.T) {
	const n = 200
	x := withCrowd(t, n)
	x.Convert(1, ConvertRequest{ID: 1, Mode: EX})
	pairs, inWay := 0, 0
	x.WalkBlockers(func(_, _ Session, _ uint32) { pairs++ })
	x.WalkInWay(func(Session) bool { return true }, func(Session, uint32) { inWay++ })
	if pairs != n*n+2*(n-1) || inWay < n || inWay > 3*n {
		t.Errorf("%d pairs, %d calls of WalkInWay", pairs, inWay)
	}
	x.WalkWaits(3, true, func(v *View) bool {
		if len(v.Waits) != 3*(n+1) {
			t.Errorf("%d waits of %d", len(v.Waits), pairs)
		}
		return true
	})
}
