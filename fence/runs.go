package fence

// StepRuns is a step with the actions that its agent is run for.
type StepRuns struct {
	Step
	// Actions are in order: metadata and status before the step's own action, and
	// status after it. It is the longest list, run if every action succeeds.
	Actions []string
	// Cuts reports whether the step takes the node's access away.
	Cuts bool
	// Offs is how often Hooks.Off is called at most.
	Offs uint32
}

// Runs returns the most runs of agents that a round over the plan can need, by method
// and step. Those of a later method are made only if all methods before it failed.
// trust returns what is known of an outlet; nil stands for nothing.
func (p Plan) Runs(trust func(Outlet) Trust) [][]StepRuns {
	if trust == nil {
		trust = func(Outlet) Trust { return TrustUnknown }
	}

	known := map[string]bool{} // agents that were asked for their metadata
	askPower := func(s Step, actions []string) []string {
		if mode, _ := s.verifyMode(); mode != verifyYes && !known[s.Agent] {
			known[s.Agent] = true
			actions = append(actions, actionMetadata)
		}
		return append(actions, actionStatus)
	}

	var methods [][]StepRuns
	for _, m := range p.Methods {
		var steps []StepRuns
		expanded := m.Expand()
		for i, s := range expanded {
			r := StepRuns{Step: s, Cuts: s.cuts()}
			if s.isAskedAhead(expanded[:i], Metadata{}) {
				r.Actions = askPower(s, r.Actions)
			}
			change := s.hasOutlet() && s.rule().evidence == byChange
			doubtful := s.hasOutlet() && trust(s.Outlet()) == TrustUnknown
			if change || doubtful || p.needsAnswerBeforeOff(s, Metadata{}) {
				r.Actions = askPower(s, r.Actions)
			}
			if change && !doubtful && s.MayPowerOn() {
				r.Actions = append(r.Actions, actionOn, actionStatus)
			}
			if !change && s.needsChange(Metadata{}) {
				r.Actions = append(r.Actions, actionOn) // see proveByChange
			}
			if p.recordsOff(s) {
				r.Offs = 2 // the announcement, and the grade of an off that succeeds
			}
			r.Actions = append(r.Actions, s.Action())
			if s.hasOutlet() {
				r.Actions = askPower(s, r.Actions)
			}
			steps = append(steps, r)
		}
		methods = append(methods, steps)
	}
	return methods
}
