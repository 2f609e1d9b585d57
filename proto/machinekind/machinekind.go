// Package machinekind tells from a description of hardware whether its machine is physical. The replicated state depends on this: a change
// needs a new level.
package machinekind

import (
	"slices"
	"strings"
)

const (
	// Virtual is in the description of a machine whose adapters look physical although it is not known to be.
	Virtual = "kind=virtual"
	// Physical is in the description of a physical machine that is known by a name instead of its adapters.
	Physical = "kind=physical"
)

// IsPhysical reports whether a machine is known to be physical: it has an adapter with a permanent address, and no sign of a hypervisor.
func IsPhysical(description string) bool {
	parts := strings.Fields(description)
	hasAdapter := slices.ContainsFunc(parts, func(part string) bool { return strings.HasPrefix(part, "mac=") })
	return !slices.Contains(parts, Virtual) && (hasAdapter || slices.Contains(parts, Physical))
}
