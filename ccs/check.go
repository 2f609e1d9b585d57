package ccs

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"lock_gulmd/fence"
	"lock_gulmd/proto/text"
)

// crossCheck checks sections and files against each other. It also runs when single
// values are at fault, so that one run reports everything.
func (l *loader) crossCheck() {
	l.checkServers()
	if l.cfg.LeasesOnly() {
		l.checkLeasesOnly()
	} else {
		l.checkFenceMethods()
	}
	l.checkPorts()
	l.checkAddresses()
	l.checkIDs()

	used := make(map[string]bool, len(l.cfg.Devices))
	for i := range l.cfg.Nodes {
		n := &l.cfg.Nodes[i]
		for _, m := range n.Methods {
			l.checkMethod(n, m, used)
		}
	}
	for _, d := range l.cfg.Devices {
		if !used[d.Name] {
			l.warn(FenceFile, d.line, fmt.Sprintf("no node uses the fence device %q", d.Name), "use it in "+NodesFile+" or remove it")
		} else if d.isUnstated() {
			cure := "correct its name, or set proves to " + provesChoices
			if fence.Gone(d.Agent) {
				cure = fence.Remedy(d.Agent) + "; to keep this agent, set proves to " + provesChoices
			}
			// It is no warning: CheckAgents gives one only if the metadata does not decide either.
			l.cfg.defects = append(l.cfg.defects, Fault{
				File: FenceFile, Line: d.line, Text: fmt.Sprintf("the agent %s of fence device %q is unknown, and so is what its success proves", d.Agent, d.Name),
				Cure: cure, defect: defectID{kind: UnstatedProof, subject: d.Name + " " + d.Agent},
			})
		}
	}

	l.adviseOnDevices()
	for _, file := range l.readable {
		if line, ok := l.plainSecrets[file]; ok {
			l.warn(file, line, "all users of this machine can read the passwords in this file",
				"make the lock server's user its owner and run: chmod 600 "+text.Operands(file)+", or keep them in files of their own and write passwd_file = ...")
		}
	}
}

// checkServers checks that the lock servers are nodes. Those given by address, or with or without
// their domain, are replaced by the names of their nodes.
func (l *loader) checkServers() {
	names := make([]string, len(l.cfg.Nodes))
	for i, n := range l.cfg.Nodes {
		names[i] = n.Name
	}
	given := map[string]string{} // by the name of the node
	for i, name := range l.cfg.Lock.Servers {
		n, ok := l.cfg.NodeOf(name)
		if !ok {
			cure := orDidYouMean(name, names, "add it to "+NodesFile+", since servers are fenced like any node")
			if n, ok := l.cfg.NodeOf(withoutPort(name)); ok {
				cure = fmt.Sprintf("write %q", n.Name)
			}
			l.fault(ClusterFile, l.serverLines[i], fmt.Sprintf("the server %q is not a node", name), cure)
			continue
		}

		if n.Name != name {
			l.warn(ClusterFile, l.serverLines[i], fmt.Sprintf("%s calls the server %q %q", NodesFile, name, n.Name), fmt.Sprintf("write %q here, too", n.Name))
		}
		if other, again := given[n.Name]; again {
			l.fault(ClusterFile, l.serverLines[i], fmt.Sprintf("the servers %q and %q are the same node", other, name), "remove one of them")
		}
		given[n.Name] = name
		l.cfg.Lock.Servers[i] = n.Name
	}
	if len(l.cfg.Lock.Servers) == 4 {
		l.warn(ClusterFile, l.serverLines[0], "four servers survive the loss of one, as three do", "use three or five")
	}
}

// withoutPort returns the host of HOST:PORT, and an address without brackets.
func withoutPort(name string) string {
	if host, _, err := net.SplitHostPort(name); err == nil {
		return host
	}
	return strings.Trim(name, "[]")
}

// checkPorts checks the ports that nodes set for themselves.
func (l *loader) checkPorts() {
	for i := range l.cfg.Nodes {
		n := &l.cfg.Nodes[i]
		if n.CorePort == 0 && n.RaftPort == 0 {
			continue
		}
		if !l.cfg.IsServer(n.Name) {
			l.fault(NodesFile, n.line, fmt.Sprintf("the node %q sets a port but is not a lock server", n.Name),
				"remove core_port and raft_port: only servers listen")
			continue
		}
		if core, raft := l.cfg.ports(n); core == raft {
			l.fault(NodesFile, n.line, fmt.Sprintf("core_port and raft_port of node %q are both %d", n.Name, core), "choose two ports")
		}
	}
}

// checkIDs checks that no two nodes have the same ID.
func (l *loader) checkIDs() {
	owners := map[int]*Node{}
	for i := range l.cfg.Nodes {
		n := &l.cfg.Nodes[i]
		if other := owners[n.ID]; n.ID != 0 && other != nil {
			l.fault(NodesFile, n.line, fmt.Sprintf("the nodes %q and %q have the nodeid %d", other.Name, n.Name, n.ID),
				"give each node its own, or none: then the lock servers choose one")
		}
		owners[n.ID] = n
	}
}

// checkAddresses checks that no two nodes have the same address. Servers may share
// one if they listen on different ports, for a cluster on one machine.
func (l *loader) checkAddresses() {
	type owner struct {
		node *Node
		line int
	}
	owners := map[netip.Addr][]owner{}
	loopback, real := 0, 0 // lines
	for i := range l.cfg.Nodes {
		n := &l.cfg.Nodes[i]
		for _, face := range n.Interfaces {
			if face.Addr.IsLoopback() {
				loopback = face.line
			} else {
				real = face.line
			}

			for _, o := range owners[face.Addr] {
				if l.mayShare(o.node, n, face.Addr) {
					continue
				}
				l.fault(NodesFile, face.line,
					fmt.Sprintf("the address %s of node %q is also that of node %q on line %d", face.Addr, n.Name, o.node.Name, o.line),
					"give each node its own; only servers with different ports may share one")
			}
			owners[face.Addr] = append(owners[face.Addr], owner{node: n, line: face.line})
		}
	}

	if loopback > 0 && real > 0 {
		l.warn(NodesFile, loopback, "some addresses are loopback addresses, others are not",
			"machines cannot reach each other's loopback addresses; write real ones")
	}
}

// mayShare reports whether two nodes may have the same address.
func (l *loader) mayShare(a, b *Node, addr netip.Addr) bool {
	servers := a != b && l.cfg.IsServer(a.Name) && l.cfg.IsServer(b.Name)
	if !servers || !slices.Contains(a.Addrs, addr) || !slices.Contains(b.Addrs, addr) {
		return false
	}
	aCore, aRaft := l.cfg.ports(a)
	bCore, bRaft := l.cfg.ports(b)
	return aCore != bCore && aCore != bRaft && aRaft != bCore && aRaft != bRaft
}

// checkMethod checks that the devices of a method exist and that, together, they fence
// the node. It adds the devices to used.
func (l *loader) checkMethod(n *Node, m Method, used map[string]bool) {
	where := fmt.Sprintf("the method %q of node %q", m.Name, n.Name)

	stops := false // a step stops the node
	whole := true  // all steps are known and act
	for _, use := range m.Uses {
		d, ok := l.cfg.Device(use.Device)
		if !ok {
			whole = false
			l.fault(NodesFile, use.line, fmt.Sprintf("%s uses the fence device %q, which is not defined", where, use.Device),
				orDidYouMean(use.Device, slices.Sorted(maps.Keys(l.cfg.deviceAt)), "add it to "+FenceFile))
			continue
		}
		used[d.Name] = true

		l.checkNodename(n, use, d)
		action := actionOf(mergeParams(use, d))
		if noFenceActions[action] {
			whole = false
			l.fault(NodesFile, use.line, fmt.Sprintf("%s asks device %q for %q, which stops nothing", where, d.Name, action),
				"write off or reboot, or leave it to the agent")
			continue
		}

		kind := fence.KindOf(d.Agent)
		if kind == fence.KindAccess && !fence.FormerlyPower(d.Agent) && len(l.cfg.Lock.Servers) > 1 {
			l.fault(NodesFile, use.line,
				fmt.Sprintf("%s uses device %q, whose agent %s %s and cannot reboot the node", where, d.Name, agentName(d.Agent), fence.Does(d.Agent)),
				"clusters with several lock servers need agents that do, such as fence_ipmilan or a power switch")
		}
		if !onActions[action] && kind != fence.KindAsk {
			stops = true
		}
	}

	if !stops && whole && len(m.Uses) > 0 {
		l.fault(NodesFile, m.line, where+" has no step that stops the node", "add a device with off or reboot")
	}
	if l.usesWatchdog(m) && m.Name != n.Methods[len(n.Methods)-1].Name {
		l.warn(NodesFile, m.line, where+" waits for the node's own watchdog, but is not its last method", "put it last: it is the slowest, and the weakest proof")
	}
}

// usesWatchdog reports whether a method relies on the node's own watchdog.
func (l *loader) usesWatchdog(m Method) bool {
	for _, use := range m.Uses {
		if d, ok := l.cfg.Device(use.Device); ok && agentName(d.Agent) == fence.WatchdogAgent {
			return true
		}
	}
	return false
}

// checkPlans lets package fence check the methods, so that a method which it would refuse
// is reported now and not when a node has failed. It needs a configuration without other
// faults.
func (l *loader) checkPlans() {
	for i := range l.cfg.Nodes {
		n := &l.cfg.Nodes[i]
		plan, _ := l.cfg.FencePlan(n.Name)
		for j, m := range plan.Methods {
			if err := m.Validate(n.Name); err != nil {
				text := fmt.Sprintf("the method %q of node %q cannot be run: %v", m.Name, n.Name, err)
				l.fault(NodesFile, n.Methods[j].line, text, "change the method or its devices")
			}
		}
		l.warnings = append(l.warnings, l.cfg.proofFaults(n, nil)...)
	}
	l.warnings = append(l.warnings, l.cfg.oneHostWarnings(nil)...)
}
