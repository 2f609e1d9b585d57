package tenure

import (
	"slices"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/state/member"
)

// FencesByPin reports whether a node has a fence method for which a pin would be proof.
func (r Reader) FencesByPin(node string, pin member.Pin) bool {
	if !pin.IsSet() {
		return false
	}
	plan, _ := r.Cluster().FencePlan(node)
	if !pin.Physical {
		plan = plan.OnGuest()
	}
	return slices.ContainsFunc(plan.Methods, func(m fence.Method) bool { return m.UsesWatchdog() && !m.IsVoid() })
}
