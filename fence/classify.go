package fence

import (
	"context"
	"slices"
	"strings"
)

// Kind returns the kind of an agent according to its metadata, and false if that does not decide it. A
// power switch, a hypervisor and some agents for networks all describe themselves alike.
func (m Metadata) Kind() (Kind, bool) {
	offByDefault := slices.ContainsFunc(m.Params, func(p MetadataParam) bool {
		return p.Name == keyAction && strings.EqualFold(p.Default, actionOff)
	})
	switch {
	case m.has(actionReboot) && !m.has(actionOff):
		return KindReset, true
	case m.Unfences, m.has(actionOn) && !m.has(actionReboot) && offByDefault: // as the agents' library marks fabric fencing
		return KindAccess, true
	}
	return KindPower, false
}

// Refiner is a Fencer that learns the kinds of agents from their metadata.
type Refiner interface {
	// Refine returns the plan with the kinds and timeouts that have been learnt so far. It runs no agent.
	Refine(plan Plan) Plan
}

var _ Refiner = (*Runner)(nil)

// Refine implements Refiner.
func (r *Runner) Refine(plan Plan) Plan {
	plan.Methods = slices.Clone(plan.Methods)
	for i, m := range plan.Methods {
		plan.Methods[i] = r.refine(m)
	}
	return plan
}

// refine is Refine for one method.
func (r *Runner) refine(m Method) Method {
	m.Steps = slices.Clone(m.Steps)
	for i, s := range m.Steps {
		meta, _ := r.recall(s.Agent)
		if s.unclassified() {
			m.Steps[i].Declared, _ = meta.Kind()
		}
		m.Steps[i].describedAs = meta.name
		if m.Steps[i].MayMissGuest() { // a wrapper that passes for a power switch would be believed when it reports off
			m.Steps[i].Declared = KindHypervisor
		}
		m.Steps[i].Timeout = s.Limit(meta)
		m.Steps[i].hidesPretender = isPretender(s.stockName(meta)) || r.linksToPretender(s.Agent)
		if s.SharedWith == "" && IsController(s.stockName(meta), s.Outlet().Plug != "") {
			m.Steps[i].SharedWith = s.AddressSharedWith
		}
	}
	m.Power = m.Power && slices.ContainsFunc(m.Steps, Step.Stops)
	return m
}

// unclassified reports whether only its metadata can tell the kind of the step's agent.
func (s Step) unclassified() bool {
	return !Classified(s.Agent) && s.Declared == KindPower && !s.Command
}

// classify asks the unclassified agents of a method for their metadata, and returns the method with their
// kinds. An agent that does not answer stays a power switch; the check of its off asks again.
func (rd *round) classify(ctx context.Context, m Method) Method {
	for _, s := range m.Steps {
		if !Classified(s.Agent) && !s.Command { // one of a declared kind may still be a wrapper
			rd.inputMetadata(ctx, m.Name, s)
		}
	}
	return rd.runner.refine(m)
}

// classified returns the plan with the kinds of the agents of one device, for a server that may never have run them.
func (r *Runner) classified(ctx context.Context, plan Plan, device string) Plan {
	rd := &round{runner: r, plan: plan, report: &Report{}}
	for _, m := range plan.Methods {
		m.Steps = slices.DeleteFunc(slices.Clone(m.Steps), func(s Step) bool { return s.Device != device })
		rd.classify(ctx, m)
	}
	return r.Refine(plan)
}
