package lock

import "testing"

func TestWaitsInLine(t *testing.T) {
	table, name := opened(t, 2), []byte("r")
	check := func(what string, mode Mode, flags Flags, want bool) {
		t.Helper()
		if got := table.WaitsInLine(1, name, mode, flags); got != want {
			t.Errorf("%s, %v with %x: %v, want %v", what, mode, flags, got, want)
		}
	}
	check("free", EX, 0, false)
	table.Lock(1, LockRequest{ID: 1, Lockspace: 1, Name: name, Mode: EX})
	check("held", EX, 0, false)
	table.Lock(2, LockRequest{ID: 1, Lockspace: 1, Name: name, Mode: EX})
	check("contended", EX, 0, true)
	check("contended", EX, ValBlk|NoCallbacks, true)
	check("contended", PR, 0, false)
	check("contended", modes, 0, false)
	for _, flag := range []Flags{NoQueue, Timeout, HeadQue, NoOrder, Recovery, Cached} {
		check("contended", EX, flag, false)
	}
	table.Unlock(1, UnlockRequest{ID: 1})
	check("handed over", EX, 0, false)
}
