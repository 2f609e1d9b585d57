package diagnosis

import (
	"slices"
	"strings"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// aboutVirtualMachine returns what an operator has to know before ending the failed fence of a virtual machine: one that is
// suspended only looks off, and one that is stopping needs no repair.
func aboutVirtualMachine(f *gulmv1.Fence) []string {
	for _, a := range slices.Backward(f.GetAttempts()) {
		isLateOff := a.GetLate() && fence.ActionOf(a.GetAgent()) == "off"
		switch {
		case strings.Contains(a.GetOutput(), fence.OneHostRemedy):
			return []string{"It may run or be suspended on any host: stop it there and discard its saved state before you acknowledge the fence"}
		case fence.Outcome(a.GetOutcome()) == fence.OutcomeMayBeSuspended:
			return []string{"If it is suspended, discard its saved state before you acknowledge the fence"}
		case isLateOff && fence.KindOf(fence.AgentOf(a.GetAgent())) == fence.KindHypervisor:
			return []string{"If it is only slow to stop, wait: the fence succeeds when its hypervisor reports it as off"}
		}
	}
	return nil
}
