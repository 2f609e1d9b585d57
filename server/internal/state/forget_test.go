package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

func TestForgetHosts_OnlyThoseThatHoldNothing(t *testing.T) {
	c := raisedTo(t, 5)
	c.holdLeases()
	forget := func(when string, wantKept bool) {
		t.Helper()
		c.must(state.ForgetHosts{Configuration: c.Configuration().Version, Hosts: []string{"n1", "unknown"}})
		c.restart()
		if _, kept := c.Members().Node("n1"); kept != wantKept {
			t.Fatalf("%s: kept = %v", when, kept)
		}
	}
	forget("logged in", true)
	c.must(c.silence(0))
	forget("with leases", true)
	c.must(state.LeaseEnded{Term: 1, NodeID: c.id("n1"), Silent: longLease})
	c.must(state.OpenDoubt{Term: 1})
	forget("after possible log loss", true)
	c.rejects(state.DropValues{Lockspace: []byte("any")}, reason.InUse)
	c.must(state.CloseDoubt{Term: 1})
	c.rejects(state.DropValues{Lockspace: []byte("any")}, reason.NoLockspace)
	c.rejects(state.ForgetHosts{Configuration: 99, Hosts: []string{"n1"}}, reason.WrongState)
	forget("departed", false)
}
