package fence

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
)

// ovhWait is the longest time that fence_ovh sleeps: 150 s after an off, 240 s after an on.
const ovhWait = 240 * time.Second

// Flaw returns why the step cannot work although its device answers, and the remedy. Both are empty if no reason is known.
func (s Step) Flaw() (text, remedy string) {
	switch agent := baseName(s.Agent); {
	case !s.cuts():
	case s.skipsPlugs():
		return agent + " switches and checks only the first plug of a list", "name the device once for each plug"
	case agent == "fence_gce" && isTrue(s.value("baremetalsolution", Metadata{})):
		return "fence_gce with baremetalsolution always reports on, so it never proves a fence", "use another device"
	case agent == "fence_ovh" && s.Timeout <= ovhWait:
		return "fence_ovh sleeps for up to 240 s, and is killed at its timeout", "set timeout = 300 for the device"
	}
	return "", ""
}

// skipsPlugs reports whether the step lists several plugs for an agent that resolves only the first, and
// reports its state for all of them.
func (s Step) skipsPlugs() bool {
	agents := []string{"fence_apc_snmp", "fence_tripplite_snmp", "fence_eaton_snmp", "fence_ipdu", "fence_ifmib"}
	return slices.Contains(agents, baseName(s.Agent)) && strings.Contains(s.Outlet().Plug, s.plugSeparator())
}

func (s Step) plugSeparator() string { return cmp.Or(s.value("plug_separator", Metadata{}), ",") }

// PerPlug returns one step for each plug of a list if the agent would switch only the first, and otherwise the step itself.
func (s Step) PerPlug() []Step {
	if !s.skipsPlugs() {
		return []Step{s}
	}
	var steps []Step
	for plug := range strings.SplitSeq(s.Outlet().Plug, s.plugSeparator()) {
		if plug = strings.TrimSpace(plug); plug == "" {
			continue
		}
		one := s
		one.Params = slices.Clone(s.Params)
		for i, p := range one.Params {
			if newerKey(p.Key) == "plug" {
				one.Params[i].Value = plug
			}
		}
		steps = append(steps, one)
	}
	if len(steps) == 0 {
		return []Step{s}
	}
	return steps
}

// unwrapped returns the step with the name of the agent behind a wrapper, if that agent would skip plugs. PerPlug
// cannot know of it, since it has no metadata. The result is only for refusing the step.
func (rd *round) unwrapped(ctx context.Context, method string, s Step) Step {
	if !s.hasOutlet() || !strings.Contains(s.Outlet().Plug, s.plugSeparator()) {
		return s
	}
	stock := s
	if stock.Agent = s.stockName(rd.inputMetadata(ctx, method, s)); stock.skipsPlugs() {
		return stock
	}
	return s
}
