package status

import (
	"testing"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/state/member"
)

// TestLeftOff_WithoutAnAnswer: a hypervisor has stopped the machine and then failed, and another method has proved the fence.
func TestLeftOff_WithoutAnAnswer(t *testing.T) {
	vm := fence.Step{Device: "vc", Agent: "fence_vmware_rest"}
	plan := fence.Plan{Node: "n1", Methods: []fence.Method{{Name: "vm", Steps: []fence.Step{vm}}}}
	for _, x := range []struct {
		off   fence.Outcome
		power fence.Power
		want  bool
	}{
		{fence.OutcomeOK, fence.PowerOff, true},
		{fence.OutcomeOK, fence.PowerNone, true},
		{fence.OutcomeOK, fence.PowerOn, false},
		{fence.OutcomeNotStarted, fence.PowerNone, false},
	} {
		var n member.Node
		n.Fence.State = member.FenceSucceeded
		n.Fence.Attempts = []member.Attempt{{Method: "vm", Device: "vc", Agent: "fence_vmware_rest off", Outcome: string(x.off)}}
		n.Ledger.Outlets = []member.Outlet{{Device: "vc", Print: vm.Outlet().Print, On: true, Power: string(x.power)}}
		if _, got := leftOff(&n, plan, false); got != x.want {
			t.Errorf("off %s, then status %s: shown as off: %v", x.off, x.power, got)
		}
	}
}
