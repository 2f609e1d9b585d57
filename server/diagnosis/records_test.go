package diagnosis

import (
	"strings"
	"testing"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestFenceByAnOperatorSaysWhatToDo, in status and in the ledger.
func TestFenceByAnOperatorSaysWhatToDo(t *testing.T) {
	const want = "an operator: switch the machine off, then gulm_tool ack n1"
	outcome := string(fence.OutcomeOperator)
	f := &gulmv1.Fence{Node: "n1", Attempts: []*gulmv1.FenceAttempt{{Outcome: outcome}}}
	if got := (PendingFence{Fence: f, RebootProves: true}).WaitsFor(); got != want+"; or reboot n1" {
		t.Errorf("the ledger says %q", got)
	}
	n := &gulmv1.Node{Name: "n1", State: gulmv1.NodeState_NODE_STATE_EXPIRED, Fence: f}
	got := LockWaits(&gulmv1.StatusReply{Nodes: []*gulmv1.Node{n}}, func(string) bool { return false })
	if len(got) != 1 || !strings.HasSuffix(got[0].GetText(), "waits for "+want) {
		t.Errorf("status says %q", got)
	}
}
