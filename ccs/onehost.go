package ccs

import (
	"fmt"
	"slices"

	"lock_gulmd/fence"
)

// oneHostWarnings names each device that may report a guest as off while that runs on another host. Without agents it covers
// those whose agent is known by its name. With agents it covers the others, which may turn out to wrap one that sees all hosts.
func (c *Config) oneHostWarnings(agents fence.Refiner) (warnings []Fault) {
	guests := map[string][]string{} // by device
	for i := range c.Nodes {
		plan := c.MethodsPlan(c.Nodes[i].Name)
		if agents != nil {
			plan = agents.Refine(plan)
		}
		for _, s := range plan.Rehearsed() {
			isCovered := fence.Classified(s.Agent) == (agents == nil)
			if isCovered && s.MayMissGuest() {
				guests[s.Device] = append(guests[s.Device], plan.Node)
			}
		}
	}
	for _, d := range c.Devices {
		nodes := slices.Compact(guests[d.Name])
		if len(nodes) == 0 {
			continue
		}
		which := fmt.Sprintf("node %q", nodes[0])
		if len(nodes) > 1 {
			which += fmt.Sprintf(" or %d more", len(nodes)-1)
		}
		text := fmt.Sprintf("the fence device %q may see only one host, so it cannot fence %s once the guest has migrated or is off, as after a power failure", d.Name, which)
		warnings = append(warnings, Fault{File: FenceFile, Line: d.line, Text: text, Cure: fence.OneHostRemedy})
	}
	return warnings
}
