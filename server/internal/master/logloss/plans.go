package logloss

import (
	"slices"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// devices are the fence devices as this server knows them.
type devices interface {
	// Assess returns the plan of a node as a fence would run it. It must not be called in a View.
	Assess(fence.Plan, *member.Node) fence.Plan
}

// assessPlans finds out which methods a fence would run for the nodes that are waited for. That reads files, so it is done before
// the Views that need the result.
func (t *Doubt) assessPlans() {
	plans := map[string]fence.Plan{}
	var nodes []member.Node
	t.View(func(s *state.State) {
		for _, name := range t.unaccounted(s) {
			nodes = append(nodes, toBeFenced(s, name))
		}
	})
	for i := range nodes {
		plan, _ := t.Cluster().FencePlan(nodes[i].Name)
		plans[nodes[i].Name] = t.devices.Assess(plan, &nodes[i])
	}
	t.plans.Store(&plans)
}

// toBeFenced returns a copy of what the fence of a node would know about its machine.
func toBeFenced(s *state.State, name string) member.Node {
	n, _ := s.Members().Node(name)
	if n.State != member.LoggedIn && n.State != member.Expired {
		// Its expiry presumes a new incarnation, which has shown no hardware and has refuted no method.
		return member.Node{Name: name, Pin: n.Pin}
	}
	n.Ledger.Outlets = slices.Clone(n.Ledger.Outlets)
	return n
}

// planOf returns the assessed plan of a node, or the configured one until there is one.
func (t *Doubt) planOf(node string) fence.Plan {
	if plans := t.plans.Load(); plans != nil {
		if plan, assessed := (*plans)[node]; assessed {
			return plan
		}
	}
	plan, _ := t.Cluster().FencePlan(node)
	return plan
}
