package diagnosis

import (
	"slices"
	"strings"
)

// unknownLegsMark follows the use of an array's lockspace. A record in StatusReply.waits would fail the check of a gulm_tool
// that does not know its kind, and so stop a rolling upgrade.
const unknownLegsMark = ", legs unknown on "

// MarkUnknownLegs returns LockspaceInfo.used_for of an array of which the given nodes tell no legs.
func MarkUnknownLegs(use string, nodes []string) string {
	if len(nodes) == 0 {
		return use
	}
	return use + unknownLegsMark + strings.Join(nodes, " ")
}

// nodesWithUnknownLegs returns the nodes that MarkUnknownLegs has named for any array, sorted.
func (c *Cluster) nodesWithUnknownLegs() (nodes []string) {
	for _, space := range c.Serving.GetKernelLockspaces() {
		if use, marked, _ := strings.Cut(space.GetUsedFor(), unknownLegsMark); strings.HasPrefix(use, "MD ") {
			nodes = append(nodes, strings.Fields(marked)...)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
