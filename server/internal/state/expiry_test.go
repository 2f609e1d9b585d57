package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
)

func TestBeginTerm_RaisesTheExpiryOfLiveNodesUpToTheirLeases(t *testing.T) {
	c := raisedTo(t, 5)
	leased, plain := c.holdLeases(), c.must(login("n2", "a", 2)).Login.Number
	failed := c.must(login("n3", "a", 3)).Login
	c.must(state.Expire{Term: 1, NodeID: c.id("n3"), Seen: c.next})
	c.must(state.ServerEntered{Server: "lk2", BootID: "a"})
	server, _ := c.Members().ServerSession("lk2")
	for i, expiry := range []int64{30_000, 7_000} {
		c.must(state.BeginTerm{Term: uint64(2 + i), Server: "lk1", Expiry: expiry})
		c.restart()
		for session, want := range map[uint64]int64{leased: shortLease, plain: 30_000, failed.Number: failed.Expiry, server.Number: 0} {
			if x, ok := c.Members().Session(session); !ok || x.Expiry != want {
				t.Errorf("after %d ms: %+v, want %d", expiry, x, want)
			}
		}
	}
}

// A node with a watchdog repeats its login in every term.
func TestLogin_RepeatedOneRaisesTheExpiryUpToTheLeases(t *testing.T) {
	for level, want := range map[uint32]int64{4: 30_000, 5: shortLease} {
		c := raisedTo(t, level)
		c.holdLeases()
		repeated, other := daemonLogin("boot1"), login("n1", "boot1", 2)
		repeated.Expiry, other.Expiry = 30_000, 30_000
		if got, fresh := c.must(repeated).Login.Expiry, c.must(other).Login.Expiry; got != want || fresh != 30_000 {
			t.Errorf("level %d: %d ms, want %d; a new session has %d", level, got, want, fresh)
		}
	}
}
