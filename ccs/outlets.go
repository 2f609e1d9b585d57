package ccs

import (
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/fence"
)

// outletUse is one plug of a step of a node.
type outletUse struct {
	target
	node string
	use  *Use
}

// findSharedOutlets marks the steps whose outlet another node has too, as after copied lines in which the plug was not
// changed. It is not known whose the outlet is, so the steps of both nodes are marked.
func (l *loader) findSharedOutlets() {
	uses := l.outletUses()
	alike := map[string][]*outletUse{} // by fingerprint
	for _, o := range uses {
		alike[o.print] = append(alike[o.print], o)
	}
	reported := map[defectID]bool{}
	for _, o := range uses {
		i := slices.IndexFunc(alike[o.print], func(other *outletUse) bool {
			return other.node != o.node && (o.ifController || !other.ifController) && o.isSame(&other.target)
		})
		if i < 0 {
			continue
		}
		other := alike[o.print][i]
		if o.ifController {
			o.use.addressSharedWith = other.node
			continue
		}
		o.use.sharedWith = other.node
		if id := (defectID{SharedOutlet, o.node, o.print}); !reported[id] {
			reported[id] = true
			l.defect(Fault{
				File: NodesFile, Line: o.use.line, Cure: cureShared(o.agent), defect: id,
				Text: fmt.Sprintf("the node %q has the same outlet (%v) as the node %q on line %d",
					o.node, fence.Outlet{Device: o.use.Device, Plug: o.plug}, other.node, other.use.line),
			})
		}
	}
}

// cureShared returns the remedy for a shared outlet. To a site's agent, port may be a TCP port.
func cureShared(agent string) string {
	const cure = "correct the plug or the address"
	if fence.Classified(agent) {
		return cure
	}
	return cure + "; if the agent finds the machine by its name, set nodename in each node's method"
}

// outletUses returns the outlets of all nodes.
func (l *loader) outletUses() (out []*outletUse) {
	for i := range l.cfg.Nodes {
		n := &l.cfg.Nodes[i]
		for _, m := range n.Methods {
			for j := range m.Uses {
				step := l.cfg.step(n, m.Uses[j])
				for _, t := range targetsOf(n.Name, &step) {
					out = append(out, &outletUse{t, n.Name, &m.Uses[j]})
				}
			}
		}
	}
	return out
}

// checkNodename refuses a parameter nodename by which an agent would fence another node, or wait for
// its crash. It is only needed where an agent knows the node by another name.
func (l *loader) checkNodename(n *Node, use Use, d *Device) {
	if agentName(d.Agent) == fence.HypervisorAgent {
		return
	}
	isNodename := func(p Param) bool { return foldKey(p.Key) == "nodename" && !p.Hidden }
	own := slices.IndexFunc(use.Params, isNodename)
	if own < 0 {
		if i := slices.IndexFunc(d.Params, isNodename); i >= 0 && !l.standsFor(d.Params[i].Value, n) {
			l.fault(FenceFile, d.line, fmt.Sprintf("the fence device %q sets nodename = %s, also for node %q", d.Name, quote(d.Params[i].Value), n.Name),
				"remove it, or write it in "+NodesFile+", for each node its own")
		}
		return
	}

	for _, name := range strings.Split(use.Params[own].Value, ",") {
		if other, ok := l.cfg.NodeOf(strings.TrimSpace(name)); ok && other != n {
			l.fault(NodesFile, use.line, fmt.Sprintf("nodename = %s, which node %q sets for the fence device %q, is the node %q", quote(use.Params[own].Value), n.Name, d.Name, other.Name),
				"correct it, or remove it: the name of the node is sent automatically")
		}
	}
}

// standsFor reports whether each name or address in a list is that of the node.
func (l *loader) standsFor(list string, n *Node) bool {
	for _, name := range strings.Split(list, ",") {
		if found, ok := l.cfg.NodeOf(strings.TrimSpace(name)); !ok || found != n {
			return false
		}
	}
	return true
}
