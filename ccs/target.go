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
	// ifController: this is the target only if the agent, which is the site's, wraps that of a machine's own controller.
	ifController bool
	// secrets are those of a site's agent that may select the device. They stay out of print.
	secrets map[string]Secret
	// host is the address of the device. Without one only the agent knows the device.
	host, agent string
	// print is a fingerprint that is equal for all targets that are the same, and for few others.
	print string
}

// isSame reports whether two targets with the same fingerprint are the same.
func (t *target) isSame(other *target) bool {
	switch {
	case t.byName && other.byName, !maps.EqualFunc(t.secrets, other.secrets, Secret.Equal):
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

// targetsOf returns what a step of a node switches, one for each plug.
func targetsOf(node string, step *fence.Step) (targets []target) {
	switch step.Kind() {
	case fence.KindWait, fence.KindOperator, fence.KindAsk, fence.KindWatchdog:
		return nil
	default:
	}
	params := map[string]string{}
	for _, p := range step.Params {
		params[sameKey(p.Key)] = strings.Trim(p.Value, " \t\"")
	}

	nodename := params["nodename"]
	plugs := takePlugs(step.Agent, params)
	if fence.IsController(step.Agent, plugs != "") {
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
	if !fence.Classified(step.Agent) && params["ip"] != "" {
		params["nodename"] = nodename
		t := newTarget(step.Agent, "", params)
		t.ifController = true
		targets = append(targets, t)
	}
	return targets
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
	case name == "fence_openstack":
		keys = []string{"uuid", "plug", "nodename"}
	case name == fence.HypervisorAgent, fence.IsController(agent, true):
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

// accessKeys are the parameters of the library of fence-agents that say how to talk to a device, not which outlet is meant. With
// a site's agent all others count: an unknown one may select a host, a rack or a project.
var accessKeys = strings.Fields(`username password password_script community identity_file secure notls lanplus cipher privlvl auth hexadecimal_kg
	missing_as_off port_as_ip stonith_status_sleep inet4_only inet6_only sudo use_sudo separator plug_separator cmd_prompt command_prompt
	passwd_script snmp_version snmp_auth_prot snmp_sec_level snmp_priv_prot snmp_priv_passwd snmp_priv_passwd_script
	ssh ssh_options ssl ssl_secure ssl_insecure verbose verbose_level debug debug_file timeout disable_timeout
	ssh_path ipmitool_path telnet_path sudo_path gnutlscli_path snmpget_path snmpset_path snmpwalk_path`)

// stockAccessKey matches further ones, which have that meaning in the agents of the catalog.
var stockAccessKey = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^((passw|snmp|ssh|ssl|verbose|debug|tls|proxy|pve_node).*|.*(_path|version|retries|timeout)|retrysleep|node_name|vmtype|` +
		`cacert|insecure|disable_ssl|ribcl|redfish_uri|use_cookies|cookie_file|token_file|(disable_http_)?filter|boot_option|graceful|force|aptpl|` +
		`logfile|ram_role|msi)$`)
})

// isAccessKey reports whether a parameter of an agent is known not to decide which outlet is meant.
func isAccessKey(agent, key string) bool {
	if slices.Contains(accessKeys, key) {
		return true
	}
	return fence.Classified(agent) && (isSecretKey(key) || stockAccessKey().MatchString(key))
}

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
	t := target{plug: plug, agent: agent, secrets: map[string]Secret{}, host: strings.ToLower(strings.Trim(params["ip"], "[]."))}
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
		switch {
		case isAccessKey(agent, key), isDefault(key, value):
		case isSecretKey(key):
			t.secrets[key] = NewSecret(p[key])
		default:
			step.Params = append(step.Params, fence.Param{Key: key, Value: value})
		}
	}
	t.print = step.Outlet().Print
	return t
}
