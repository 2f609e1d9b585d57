package ccs

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"lock_gulmd/fence"
)

// ownController are agents of controllers that are part of a machine: such a device has no plugs.
var ownController = map[string]bool{
	"fence_amt": true, "fence_drac": true, "fence_idrac": true, "fence_ilo": true, "fence_ilo2": true, "fence_ilo3": true,
	"fence_ilo3_ssh": true, "fence_ilo4": true, "fence_ilo4_ssh": true, "fence_ilo5": true, "fence_ilo5_ssh": true, "fence_ilo_mp": true,
	"fence_ilo_ssh": true, "fence_imm": true, "fence_ipmilan": true, "fence_ipmilanplus": true, "fence_redfish": true, "fence_rsa": true, "fence_rsb": true,
}

// outletUse is one plug of a step of a node. Print is the same for all spellings of its address.
type outletUse struct {
	fence.Outlet
	nodeStep
	line int
}

// nodeStep names a step of a node's fence methods. plugs are as they were written.
type nodeStep struct{ node, device, plugs string }

// SharedOutlets returns those of the warnings that are about two nodes on one outlet.
func (c *Config) SharedOutlets() []Fault { return c.shared }

// SharesOutlet returns another node that has an outlet of a node's fence plan too, "" if there is none.
func (c *Config) SharesOutlet(node string, o fence.Outlet) string {
	return c.sharedWith[nodeStep{node, o.Device, o.Plug}]
}

// adviseOnOutlets warns of nodes that share an outlet, as after copied lines in which the plug was not
// changed: the fence of one of them switches the other off.
func (l *loader) adviseOnOutlets() {
	first := map[string]outletUse{} // by fingerprint
	warned := map[[2]string]bool{}  // pairs of nodes
	l.cfg.sharedWith = map[nodeStep]string{}
	for _, o := range l.outletUses() {
		other, again := first[o.Print]
		if !again {
			first[o.Print] = o
		}
		if !again || other.node == o.node {
			continue
		}
		l.cfg.sharedWith[o.nodeStep], l.cfg.sharedWith[other.nodeStep] = other.node, o.node
		if pair := [2]string{other.node, o.node}; !warned[pair] {
			warned[pair] = true
			l.warn(NodesFile, o.line, fmt.Sprintf("the node %q has the same outlet (%v) as the node %q on line %d: the fence of one switches both off",
				o.node, o.Outlet, other.node, other.line), "correct the plug or the address")
			l.cfg.shared = append(l.cfg.shared, l.warnings[len(l.warnings)-1])
		}
	}
}

// outletUses returns the outlets of all nodes.
func (l *loader) outletUses() []outletUse {
	var out []outletUse
	for i := range l.cfg.Nodes {
		n := &l.cfg.Nodes[i]
		for _, m := range n.Methods {
			for _, use := range m.Uses {
				out = append(out, l.outlets(n, use)...)
			}
		}
	}
	return out
}

// outlets returns what a use of a device switches: one outlet for each plug. The fingerprints do not
// depend on the device's name, since two devices may have the same address. There is none for devices
// that find the machine by the name of its node.
func (l *loader) outlets(n *Node, use Use) (out []outletUse) {
	d, ok := l.cfg.Device(use.Device)
	if !ok {
		return nil
	}
	step := l.cfg.step(n, use)
	params := map[string]string{}
	for _, p := range step.Params {
		if !p.Secret {
			params[sameKey(p.Key)] = strings.TrimSpace(p.Value)
		}
	}
	plugs := cmp.Or(params["plug"], params["uuid"])
	if plugs == "" && !ownController[agentName(d.Agent)] {
		return nil
	}
	at := nodeStep{n.Name, d.Name, step.Outlet().Plug}
	for plug := range strings.SplitSeq(plugs, cmp.Or(params["plug_separator"], ",")) {
		plug = strings.TrimSpace(plug)
		out = append(out, outletUse{fence.Outlet{Device: d.Name, Plug: plug, Print: outletPrint(d.Agent, plug, params)}, at, use.line})
	}
	return out
}

// accessKey matches the parameters that say how to talk to a device, not which outlet is meant. All others count:
// an unknown one may select a rack or a project.
var accessKey = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(username|community|identity_file|secure|notls|lanplus|cipher|privlvl|auth|hexadecimal_kg|` +
		`missing_as_off|port_as_ip|stonith_status_sleep|inet[46]_only|(use_)?sudo|(plug_)?separator|(cmd|command)_prompt|` +
		`(passw|snmp|ssh|ssl|verbose|debug).*|(ipmitool|telnet|sudo|gnutlscli)_path|.*timeout)$`)
})

// standardPorts are those of SSH, Telnet, HTTP, SNMP, HTTPS and IPMI. Any other may lead to another device, as with virtual BMCs.
var standardPorts = []string{"22", "23", "80", "161", "443", "623"}

// outletPrint returns a fingerprint of a plug that does not depend on its spelling, the account or the protocol.
func outletPrint(agent, plug string, params map[string]string) string {
	p := maps.Clone(params)
	p["plug"], p["uuid"] = plug, ""
	switch name := agentName(agent); {
	case ownController[name] && p["ip"] == "": // these take the plug as their address
		p["ip"], p["plug"] = plug, ""
	case strings.HasPrefix(name, "fence_apc"):
		p["switch"] = cmp.Or(p["switch"], "1")
		if unit, outlet, chained := strings.Cut(plug, ":"); chained {
			p["switch"], p["plug"] = unit, outlet
		}
	}
	p["ip"] = strings.ToLower(strings.Trim(p["ip"], "[]."))
	if addr, err := netip.ParseAddr(p["ip"]); err == nil {
		p["ip"] = addr.Unmap().String()
	}

	var step fence.Step
	if p["ip"] == "" { // only the agent knows the device
		step.Agent = strings.TrimPrefix(strings.TrimPrefix(agent, "/usr/sbin/"), "/sbin/")
	}
	for key, value := range p {
		if n, err := strconv.Atoi(value); err == nil {
			value = strconv.Itoa(n)
		}
		standard := (key == "ipport" || key == "udpport") && slices.Contains(standardPorts, value)
		if value != "" && !standard && !accessKey().MatchString(key) {
			step.Params = append(step.Params, fence.Param{Key: key, Value: value})
		}
	}
	return step.Outlet().Print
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
