package ccs

import (
	"cmp"
	"maps"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"lock_gulmd/fence"
)

// target is what one plug of a step switches, without what differs between spellings of it: the name of the device, the
// account and the protocol.
type target struct {
	// plug is as it was written, or the name by which the agent finds the machine.
	plug string
	// byName: the configuration names no plug, so the agent is left with the name of the node.
	byName bool
	// host is the address of the device. Without one only the agent knows the device.
	host, agent string
	// print is a fingerprint that is equal for all targets that are the same, and for few others.
	print string
}

// isSame reports whether two targets with the same fingerprint are the same.
func (t *target) isSame(other *target) bool {
	switch {
	case t.byName && other.byName:
		return false
	case t.host != "":
		return sameHost(t.host, other.host)
	}
	return fence.Classified(t.agent) || isSameProgram(t.agent, other.agent)
}

// isSameProgram reports whether two agents of the same name are one program. agent_path may resolve a bare name to any directory.
func isSameProgram(a, b string) bool {
	dirA, dirB := strings.TrimPrefix(path.Dir(a), "/usr"), strings.TrimPrefix(path.Dir(b), "/usr")
	return dirA == dirB || dirA == "." || dirB == "."
}

// ownControllers are agents of controllers that are part of a machine: such a device has no plugs.
const ownControllers = `alom amt amt_ws drac idrac ilo ilo2 ilo3 ilo3_ssh ilo4 ilo4_ssh ilo5 ilo5_ssh ilo_mp ilo_ssh
	imm ipmilan ipmilanplus redfish rsa rsb`

// targetsOf returns what a step of a node switches, one for each plug.
func targetsOf(node string, step *fence.Step) (targets []target) {
	switch step.Kind() {
	case fence.KindWait, fence.KindOperator, fence.KindAsk, fence.KindWatchdog:
		return nil
	default:
	}
	params := map[string]string{}
	for _, p := range step.Params {
		if !p.Secret || !isSecretKey(p.Key) { // an address may be secret because it contains a password
			params[sameKey(p.Key)] = strings.Trim(p.Value, " \t\"")
		}
	}

	plugs := takePlugs(step.Agent, params)
	if isOwnController(step.Agent, plugs) {
		if asAddress := params["port_as_ip"]; params["ip"] == "" || plugs != "" && asAddress != "" && !slices.Contains(noWords, strings.ToLower(asAddress)) {
			params["ip"] = plugs
		}
		return []target{newTarget(step.Agent, "", params)} // the agent ignores any other plug
	}
	for plug := range strings.SplitSeq(cmp.Or(plugs, node), cmp.Or(params["plug_separator"], ",")) {
		if plug = strings.TrimSpace(plug); plug != "" {
			t := newTarget(step.Agent, plug, params)
			t.byName = plugs == ""
			targets = append(targets, t)
		}
	}
	return targets
}

// isOwnController reports whether the address of the device alone says which machine is meant.
func isOwnController(agent, plugs string) bool {
	name, stock := strings.CutPrefix(agentName(agent), "fence_")
	return stock && (slices.Contains(strings.Fields(ownControllers), name) || name == "drac5" && plugs == "")
}

// takePlugs removes the parameters that name the machine, and returns the one that the agent prefers.
func takePlugs(agent string, params map[string]string) (plugs string) {
	keys := []string{"plug", "uuid", "nodename"}
	switch name := agentName(agent); {
	case name == "fence_scsi", name == "fence_mpath":
		params["key"] = strings.TrimLeft(params["key"], "0xX")
		keys = []string{"key", "nodename", "plug"}
	case name == "fence_virt", name == "fence_xvm":
		keys = append([]string{"domain"}, keys...)
	case name == fence.HypervisorAgent, isOwnController(agent, "any"):
		delete(params, "nodename")
	case !fence.Classified(agent) && params["plug"] != "":
		keys = []string{"plug", "uuid"} // nodename may mean a host, as for fence_pve
	}
	for _, key := range keys {
		plugs = cmp.Or(plugs, params[key])
		delete(params, key)
	}
	return plugs
}

var (
	// accessKey matches the parameters that say how to talk to a device, not which outlet is meant. All others count:
	// an unknown one may select a rack or a project.
	accessKey = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(username|community|identity_file|secure|notls|lanplus|cipher|privlvl|auth|hexadecimal_kg|` +
			`missing_as_off|port_as_ip|stonith_status_sleep|inet[46]_only|(use_)?sudo|(plug_)?separator|(cmd|command)_prompt|` +
			`(passw|snmp|ssh|ssl|verbose|debug).*|(ipmitool|telnet|sudo|gnutlscli)_path|.*timeout)$`)
	})
	// stockAccessKey matches further ones, which have that meaning in the agents of the catalog.
	stockAccessKey = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(.*_path|.*version|.*retries|retrysleep|(tls|proxy|pve_node).*|node_name|vmtype|cacert|insecure|disable_ssl|` +
			`ribcl|redfish_uri|use_cookies|cookie_file|token_file|(disable_http_)?filter|boot_option|graceful|force|aptpl|logfile|ram_role|msi)$`)
	})
)

// isDefault reports whether a parameter means the same as its absence. The ports are those of SSH, Telnet, HTTP, SNMP, HTTPS
// and IPMI. Any other may lead to another device, as with virtual BMCs.
func isDefault(key, value string) bool {
	if key == "ipport" || key == "udpport" {
		return value == "" || slices.Contains([]string{"22", "23", "80", "161", "443", "623"}, value)
	}
	return value == "" || key == "switch" && value == "1"
}

// newTarget returns the target of one plug. params are the other parameters of its step.
func newTarget(agent, plug string, params map[string]string) target {
	t := target{plug: plug, agent: agent, host: strings.ToLower(strings.Trim(params["ip"], "[]."))}
	p := maps.Clone(params)
	p["plug"] = strings.ToLower(plug)
	if unit, outlet, chained := strings.Cut(p["plug"], ":"); chained && strings.HasPrefix(agentName(agent), "fence_apc") {
		p["switch"], p["plug"] = unit, outlet
	}
	p["ip"], _, _ = strings.Cut(t.host, ".") // isSame compares the domains
	if addr, err := netip.ParseAddr(t.host); err == nil {
		t.host = addr.Unmap().String()
		p["ip"] = t.host
	}
	disks := strings.Fields(strings.ReplaceAll(p["devices"], ",", " "))
	slices.Sort(disks)
	p["devices"] = strings.Join(disks, ",")

	var step fence.Step
	if t.host == "" {
		step.Agent = agentName(agent)
	}
	for key, value := range p {
		if n, err := strconv.Atoi(value); err == nil {
			value = strconv.Itoa(n)
		}
		isAccess := accessKey().MatchString(key) || fence.Classified(agent) && stockAccessKey().MatchString(key)
		if !isAccess && !isDefault(key, value) {
			step.Params = append(step.Params, fence.Param{Key: key, Value: value})
		}
	}
	t.print = step.Outlet().Print
	return t
}
