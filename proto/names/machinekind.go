package names

import (
	"slices"
	"strings"
)

const (
	// VirtualMachine is in the description of a machine whose adapters look physical although it is not known to be.
	VirtualMachine = "kind=virtual"
	// PhysicalMachine is in the description of a physical machine that is known by a name instead of its adapters.
	PhysicalMachine = "kind=physical"
)

// IsPhysical reports whether a machine is known to be physical: it has an adapter with a permanent address, and no sign of a hypervisor.
func IsPhysical(description string) bool {
	parts := strings.Fields(description)
	hasAdapter := slices.ContainsFunc(parts, func(part string) bool { return strings.HasPrefix(part, "mac=") })
	return !slices.Contains(parts, VirtualMachine) && (hasAdapter || slices.Contains(parts, PhysicalMachine))
}
