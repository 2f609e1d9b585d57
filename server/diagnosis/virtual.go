package diagnosis

import (
	"slices"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// aboutVirtualMachine returns what an operator has to know before ending the failed fence of a virtual machine: one that is
// suspended only looks off, and one that is stopping needs no repair.
func aboutVirtualMachine(n *gulmv1.Node) []string {
	for _, a := range slices.Backward(n.GetFence().GetAttempts()) {
		mayBeSuspended := fence.Outcome(a.GetOutcome()) == fence.OutcomeMayBeSuspended
		isLateOff := a.GetLate() && fence.ActionOf(a.GetAgent()) == "off"
		switch {
		case mayBeSuspended && slices.Contains(n.GetOneHostDevices(), a.GetDevice()):
			return []string{"It may run or be suspended on any host: stop it there and discard its saved state before you acknowledge the fence"}
		case mayBeSuspended:
			return []string{"If it is suspended, discard its saved state before you acknowledge the fence"}
		case isLateOff && fence.KindOf(fence.AgentOf(a.GetAgent())) == fence.KindHypervisor:
			return []string{"If it is only slow to stop, wait: the fence succeeds when its hypervisor reports it as off"}
		}
	}
	return nil
}
