package status

import (
	"strings"
	"testing"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state/member"
)

// TestFenceByAnOperatorSaysWhatToDo, in status and in the ledger.
func TestFenceByAnOperatorSaysWhatToDo(t *testing.T) {
	const want = "an operator: switch the machine off, then gulm_tool ack n1"
	outcome := string(fence.OutcomeOperator)
	n := &member.Node{Name: "n1", State: member.Expired, Fence: member.Fence{Attempts: []member.Attempt{{Outcome: outcome}}}}
	if got := waitsFor(n, false, false, 0, "; or reboot n1"); got != want+"; or reboot n1" {
		t.Errorf("the ledger says %q", got)
	}
	wire := &gulmv1.Node{
		Name: "n1", State: gulmv1.NodeState_NODE_STATE_EXPIRED, Fence: &gulmv1.Fence{Attempts: []*gulmv1.FenceAttempt{{Outcome: outcome}}},
	}
	got := waitForFailed([]*gulmv1.Node{wire}, func(string) string { return "" })
	if len(got) != 1 || !strings.HasSuffix(got[0].GetText(), "waits for "+want) {
		t.Errorf("status says %q", got)
	}
}
