package fencing

import (
	"strings"
	"testing"

	"lock_gulmd/fence"
)

func TestUnable_NeedsAFailureInEveryMethod(t *testing.T) {
	step := func(name string) fence.Step { return fence.Step{Device: name, Agent: "fence_" + name} }
	var table accessTable
	for name, power := range map[string]fence.Power{"on": fence.PowerOn, "off": fence.PowerOff, "dead": fence.PowerNone, "old": powerUnknown} {
		table.note("n1", step(name).Outlet(), "lk1", fence.Sighting{Power: power})
	}
	for methods, want := range map[string]bool{
		"on": false, "off": false, "old": false, "unasked": false, "manual": false, "dead on": false, "dead old": false,
		"dead": true, "on+dead": true, "dead old+dead": true, "kdump dead manual": true,
	} {
		plan := fence.Plan{Node: "n1"}
		for method := range strings.FieldsSeq(methods) {
			m := fence.Method{Name: method}
			for name := range strings.SplitSeq(method, "+") {
				m.Steps = append(m.Steps, step(name))
			}
			plan.Methods = append(plan.Methods, m)
		}
		if got := table.unable(plan, []string{"lk1", "lk2"}); (len(got) == 1) != want || len(got) > 1 {
			t.Errorf("methods %q: %v are unable", methods, got)
		}
	}
}
