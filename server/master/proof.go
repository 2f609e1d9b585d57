package master

import (
	"strings"

	"lock_gulmd/fence"
	"lock_gulmd/server/member"
)

// Refine returns a plan with the kinds that this server has learnt from the metadata of its agents.
func (m *Master) Refine(plan fence.Plan) fence.Plan {
	if r, ok := m.cfg.Fencer.(fence.Refiner); ok {
		return r.Refine(plan)
	}
	return plan
}

// leftSuspended reports whether the attempts of a pending fence, also those of former masters, have left open
// whether the machine is suspended.
func (m *Master) leftSuspended(plan fence.Plan, l member.NodeID) bool {
	n, _ := m.node(l.Node)
	attempts := make([]fence.Attempt, len(n.Fence.Attempts))
	for i, a := range n.Fence.Attempts {
		_, action, _ := strings.Cut(a.Agent, " ") // see agentText
		attempts[i] = fence.Attempt{Device: a.Device, Action: action, Outcome: fence.Outcome(a.Outcome)}
	}
	return plan.LeftSuspended(attempts)
}
