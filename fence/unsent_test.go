package fence

import (
	"slices"
	"testing"
)

func TestInput_OnlySBDIsSentCycle(t *testing.T) {
	cycle := Param{Key: "method", Value: "cycle"}
	for agent, want := range map[string]bool{"fence_sbd": true, "/usr/sbin/fence_sbd": true, "fence_ipmilan": false} {
		lines, err := Step{Agent: agent, Params: []Param{cycle}}.input("n1", actionReboot)
		if err != nil || slices.Contains(lines, cycle) != want {
			t.Errorf("%s is sent %v, %v", agent, lines, err)
		}
	}
}
