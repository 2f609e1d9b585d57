package member

import (
	"testing"

	"lock_gulmd/server/internal/state/reason"
)

// TestLogin_numbers: a node keeps its number, and no other node gets it.
func TestLogin_numbers(t *testing.T) {
	var r Registry
	for i, step := range []struct {
		node   string
		number Numbering
		want   uint32
		why    reason.Reason
	}{
		{"chosen", Numbering{Greatest: 7}, 8, reason.None},
		{"own", Numbering{Own: 7, Greatest: 7}, 7, reason.None},
		{"next", Numbering{Greatest: 7}, 9, reason.None},
		{"later", Numbering{}, 10, reason.None},
		{"thief", Numbering{Own: 9}, 0, reason.NodeNumber},
		{"own", Numbering{Own: 6}, 7, reason.NodeNumber},
		{"own", Numbering{}, 7, reason.None},
	} {
		_, why := r.Login(LoginRequest{Node: step.node, BootID: "boot", LoginID: LoginID{byte(i + 1)}, Number: step.number}, 1, 1, 0)
		if n, _ := r.Node(step.node); why != step.why || n.Number != step.want {
			t.Errorf("%s with %+v: number %d, %v; want %d, %v", step.node, step.number, n.Number, why, step.want, step.why)
		}
	}
}
