package ccs

import (
	"path"
	"strings"
)

// isGluePlugin reports whether an agent is named as Pacemaker names the STONITH plug-ins of cluster-glue, such as external/sbd.
func isGluePlugin(agent string) bool {
	return strings.HasPrefix(strings.TrimPrefix(agent, "stonith:"), "external/")
}

// glueCure says what to use instead of such a plug-in.
func glueCure(agent string) string {
	switch path.Base(agent) {
	case "sbd":
		return "use fence_sbd of fence-agents, with that agent's parameters"
	case "ipmi":
		return "use fence_ipmilan of fence-agents, with that agent's parameters"
	}
	return "use the agent of fence-agents for this device, such as fence_sbd or fence_ipmilan, with that agent's parameters"
}
