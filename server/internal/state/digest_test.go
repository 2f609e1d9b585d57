package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// A server's return ends its fence although its login stays blocked. The result names the node, so that the master
// notices. The digest must not show that: servers of the release would find their state diverged.
func TestServerEntered_BlockedReturnKeepsTheReleasedDigest(t *testing.T) {
	const released = 0xebe2b7c725258ae8 // as computed by commit 22a83ccc

	c := newCluster(t, state.Limits{})
	c.must(state.ServerEntered{Server: "s1", BootID: "boot1"})
	failed := c.expire("s1")
	c.must(state.FenceAttempted{Term: 1, NodeID: failed, Attempt: member.Attempt{Method: "power", Outcome: "timeout", Late: true}})
	result := c.do(state.ServerEntered{Server: "s1", BootID: "boot1", Follows: true})

	if n, _ := c.Members().Node("s1"); n.State != member.Fenced || result.Reason == reason.None || result.Node != "s1" {
		t.Errorf("s1 is %v; the result has reason %v and node %q", n.State, result.Reason, result.Node)
	}
	if got := c.Digest(); got != released {
		t.Errorf("digest %#x, want %#x", got, uint64(released))
	}
}
