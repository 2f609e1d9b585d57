package fence

import "testing"

func TestPlan_Stops(t *testing.T) {
	power, fabric := Step{Agent: "fence_apc"}, Step{Agent: "fence_brocade", AccessOnly: true}
	on := Step{Agent: "fence_apc", Params: []Param{{Key: "action", Value: "on"}}}
	for about, tt := range map[string]struct {
		methods [][]Step
		want    bool
	}{
		"no method":               {nil, false},
		"power":                   {[][]Step{{power}}, true},
		"hypervisor, SBD":         {[][]Step{{{Agent: "fence_vmware_rest"}}, {{Agent: "fence_sbd"}}}, true},
		"kdump, watchdog, manual": {[][]Step{{{Agent: KdumpAgent, AccessOnly: true}}, {{Agent: WatchdogAgent}}, {{Agent: ManualAgent, AccessOnly: true}}}, true},
		"fabric and power in one": {[][]Step{{fabric, power}}, true},
		"fabric as second method": {[][]Step{{power}, {fabric}}, false},
		"proves access":           {[][]Step{{{Agent: "fence_apc", AccessOnly: true}}}, false},
		"fabric by its metadata":  {[][]Step{{{Agent: "fence_new", Declared: KindAccess}}}, false},
		"unknown agent":           {[][]Step{{{Agent: "fence_new", Unstated: true}}}, false},
		"unknown, proves power":   {[][]Step{{{Agent: "fence_new"}}}, true},
		"resets by its metadata":  {[][]Step{{{Agent: "fence_new", Unstated: true, Declared: KindReset}}}, true},
		"fabric and a power-on":   {[][]Step{{fabric, on}}, false},
		"fabric and a check":      {[][]Step{{{Agent: "fence_heuristics_ping"}, fabric}}, false},
	} {
		var plan Plan
		for _, steps := range tt.methods {
			plan.Methods = append(plan.Methods, Method{Steps: steps})
		}
		if got := plan.Stops(); got != tt.want {
			t.Errorf("%s: got %v, want %v", about, got, tt.want)
		}
	}
}
