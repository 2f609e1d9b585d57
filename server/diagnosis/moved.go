package diagnosis

import (
	"fmt"
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// Steps for machines that have another address than their configured one.
var (
	// showMove stands in the rules, since the other steps need the addresses.
	showMove      = []Step{{Text: "Show the commands that configure the new address", Command: "gulm_tool status"}}
	editAddresses = asAdmin("To keep the new address, run this", "sed -i {edit} nodes.ccs")
	applyEdit     = Step{Text: "Then apply the file", Command: "gulm_tool config apply --yes ./"}
	moveServer    = []Step{
		asAdmin("To keep the new address, run this", "gulm_tool server move --yes {node} {address}"),
		{Text: "Then install the new bundle", Command: "ssh root@{node} gulm_tool join - <{node}.bundle"},
		{Text: "Restart the lock server", Command: "ssh root@{node} systemctl restart lock_gulmd"},
	}
	// editByHand is for a machine in several networks: nothing tells which of its new addresses belongs to which.
	editByHand = []Step{asAdmin("To keep the new addresses, put them into nodes.ccs, and run this", applyEdit.Command)}
)

// moveWithoutMaster returns the steps that let the lock servers find each other by their local files. names are words for a shell.
func moveWithoutMaster(names string) []Step {
	return []Step{
		asAdmin("To keep the new addresses, run this", editAddresses.Command),
		{Text: "Write new bundles", Command: "gulm_tool cert bundle"},
		{Text: "Install them", Command: "for m in " + names + "; do ssh root@$m gulm_tool join - <$m.bundle; done"},
		{Text: "Restart the lock servers", Command: "for m in " + names + "; do ssh root@$m systemctl restart --no-block lock_gulmd; done"},
		{Text: "When the status shows a master, apply the file", Command: applyEdit.Command},
	}
}

// hasMoved reports whether a machine needs another address in the configuration. A lock server that answers, if only to the master,
// has a usable one. A node that has logged out may be in the middle of a planned move.
func (c *Cluster) hasMoved(n *gulmv1.Node) bool {
	return n.GetMovedTo() != "" && !c.serverRuns(n.GetName()) && (c.Serving == nil || n.GetServer() || isLoggedIn(n))
}

// movedServers returns the lock servers that cannot listen, since their machines have other addresses.
func (c *Cluster) movedServers() []*gulmv1.Node {
	return slices.DeleteFunc(slices.Clone(c.Best.GetNodes()), func(n *gulmv1.Node) bool { return !n.GetServer() || !c.hasMoved(n) })
}

// movedMachines has a finding for each machine that has moved, while a master can change the configuration.
func (c *Cluster) movedMachines() (all []finding) {
	for _, n := range c.Serving.GetNodes() {
		if !c.hasMoved(n) {
			continue
		}
		f := finding{
			kind: KindNodeMoved, node: n.GetName(), details: []string{describeMove(n)}, steps: []Step{editAddresses, applyEdit},
			values: []string{"{address}", n.GetMovedTo(), "{edit}", addressEdit(n)},
		}
		if n.GetServer() {
			f.kind, f.steps = KindServerMoved, moveServer
		}
		if strings.Contains(n.GetAddress(), ",") {
			f.steps = editByHand
		}
		all = append(all, f)
	}
	return all
}

// movedQuorum is the finding for a quorum that is lost since these lock servers have moved.
func (c *Cluster) movedQuorum(moved []*gulmv1.Node) finding {
	f := finding{kind: KindMovedQuorum}
	var names, words []string
	for _, n := range moved {
		names, f.details = append(names, n.GetName()), append(f.details, describeMove(n))
	}
	for _, a := range c.Answers {
		if a.Status != nil || slices.Contains(names, a.Name) {
			words = append(words, text.ShellWord(a.Name))
		}
	}
	f.values = []string{"{servers}", list(names, "and"), "{edit}", addressEdit(moved...)}
	f.steps = moveWithoutMaster(strings.Join(words, " "))
	if slices.ContainsFunc(moved, func(n *gulmv1.Node) bool { return strings.Contains(n.GetAddress(), ",") }) {
		f.steps[0] = Step{Text: "To keep the new addresses, put them into nodes.ccs in the operator's directory"}
	}
	return f
}

func describeMove(n *gulmv1.Node) string {
	return fmt.Sprintf("The machine %s calls from %s, and no longer has %s", n.GetName(), n.GetMovedTo(), n.GetAddress())
}

// addressEdit returns a script for sed that gives machines their new addresses. No line is changed twice, so they may have swapped them.
func addressEdit(moved ...*gulmv1.Node) string {
	var edits []string
	for _, n := range moved {
		edits = append(edits, fmt.Sprintf(`s/"%s"/"%s"/`, strings.ReplaceAll(n.GetAddress(), ".", "[.]"), n.GetMovedTo()))
	}
	return strings.Join(edits, ";t;")
}
