package fence

import (
	"cmp"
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
	return slices.Contains(agents, baseName(s.Agent)) && strings.Contains(s.Outlet().Plug, cmp.Or(s.value("plug_separator", Metadata{}), ","))
}
