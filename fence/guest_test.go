package fence

import (
	"slices"
	"testing"
)

func TestOnGuest_VoidsOnlyUndeclaredWaits(t *testing.T) {
	step := func(agent, neverPaused string) Step {
		s := Step{Device: "d", Agent: agent, Params: []Param{{Key: "plug", Value: "n1"}}}
		if neverPaused != "" {
			s.Params = append(s.Params, Param{Key: KeyNeverPaused, Value: neverPaused})
		}
		return s
	}
	dog := step(WatchdogAgent, "")
	for name, c := range map[string]struct {
		methods       []Step
		void, noProof bool
	}{
		"watchdog":              {[]Step{dog}, true, true},
		"SBD":                   {[]Step{step(SBDAgent, "")}, true, true},
		"declared":              {[]Step{step(WatchdogAgent, "Yes")}, false, false},
		"declared otherwise":    {[]Step{step(WatchdogAgent, "no")}, true, true},
		"misspelt":              {[]Step{step(WatchdogAgent, "yse")}, true, true},
		"hypervisor":            {[]Step{step("fence_virsh", "")}, false, false},
		"behind a hypervisor":   {[]Step{step("fence_virsh", ""), dog}, true, false},
		"behind kdump":          {[]Step{step(KdumpAgent, ""), dog}, true, true},
		"only acknowledgements": {[]Step{step("fence_manual", "")}, false, false},
	} {
		plan := Plan{Node: "n1"}
		for _, s := range c.methods {
			plan.Methods = append(plan.Methods, Method{Name: s.Agent, Steps: []Step{s}})
		}
		void := slices.ContainsFunc(plan.OnGuest().Methods, Method.IsVoid)
		if void != c.void || plan.NeedsPhysical() != c.noProof || slices.ContainsFunc(plan.Methods, Method.IsVoid) {
			t.Errorf("%s: void on a guest: %v, without proof: %v", name, void, plan.NeedsPhysical())
		}
	}

	declared := step(SBDAgent, "yes")
	lines, err := declared.input("n1", actionReboot)
	isSent := slices.ContainsFunc(lines, func(p Param) bool { return p.Key == KeyNeverPaused })
	if err != nil || isSent || declared.Outlet() != step(SBDAgent, "").Outlet() {
		t.Errorf("the declaration reaches the agent, or changes the outlet: %v, %v", lines, err)
	}
}
