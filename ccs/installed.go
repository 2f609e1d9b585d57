package ccs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/fence"
)

// oldNames maps names that parameters had in agents of the time of GFS to those of today.
// Names that agents still take under both are in keyAliases. Those that have no successor have "".
var oldNames = map[string]string{
	"hostname": "ip", "ipaddress": "ip", "address": "ip", "host": "ip",
	"user": "username", "userid": "username",
	"udpport": "ipport", "tcpport": "ipport", "localport": "",
	"blade": "plug", "modulename": "plug", "module_name": "plug", "outlet": "plug", "partition": "plug",
	"vmname": "plug", "domain": "plug", "node": "plug", "uuid": "plug",
	"snmp_community": "community", "snmp_passwd": "password", "snmp_auth_passwd": "password",
}

// stillUsed are old names that mean something to some agents of today.
var stillUsed = map[string]bool{"domain": true, "userid": true, "uuid": true}

// sentByServers are keys that the servers add or read themselves.
var sentByServers = map[string]bool{"action": true, "nodename": true, "verify": true, "timeout": true}

// agentCheck compares devices with what their agents say about themselves.
type agentCheck struct {
	cfg       *Config
	runner    *fence.Runner
	described map[string]description // by agent
	faults    []Fault
}

type description struct {
	fence.Metadata
	err error
}

// CheckAgents returns warnings about the fence devices that depend on the agents installed
// on this machine: agents that are missing, and parameters that they do not know or lack. It
// runs each agent once, for its metadata. The runner is that of the server.
func (c *Config) CheckAgents(ctx context.Context, runner *fence.Runner) []Fault {
	check := &agentCheck{cfg: c, runner: runner, described: map[string]description{}}
	if command := c.Lock.FenceCommand; command != "" {
		if err := runner.Installed(command); err != nil {
			check.warn(ClusterFile, 0, fmt.Sprintf("%s cannot be run: %v", commandKey, err), "no node can be fenced; install it, or correct the path")
		}
	}

	usable := map[string]fence.Metadata{} // by device
	for _, d := range c.Devices {
		if m, ok := check.device(ctx, d); ok {
			usable[d.Name] = m
		}
	}
	for i := range c.Nodes {
		check.refinedMethods(&c.Nodes[i])
		for _, m := range c.Nodes[i].Methods {
			for _, use := range m.Uses {
				if meta, ok := usable[use.Device]; ok {
					check.use(c.Nodes[i].Name, m.Name, use, meta)
				} else if d, ok := c.Device(use.Device); ok {
					check.oldParams(NodesFile, use.line, d, use.Params)
				}
			}
		}
	}
	return sortFaults(append(check.faults, c.oneHostWarnings(runner)...))
}

func (c *agentCheck) warn(file string, line int, text, cure string) {
	c.faults = append(c.faults, Fault{File: file, Line: line, Text: text, Cure: cure})
}

// device checks a device by itself. It returns the metadata of its agent, and false if
// there is none.
func (c *agentCheck) device(ctx context.Context, d Device) (fence.Metadata, bool) {
	if fence.KindOf(d.Agent) == fence.KindOperator {
		return fence.Metadata{}, false
	}
	found, ok := c.described[d.Agent]
	if !ok {
		found.Metadata, found.err = c.runner.Describe(ctx, d.Agent)
		c.described[d.Agent] = found
	}

	where := fmt.Sprintf("the agent %s of fence device %q", d.Agent, d.Name)
	switch {
	case ctx.Err() != nil:
		return found.Metadata, false
	case errors.Is(found.err, fence.ErrNotInstalled):
		c.warn(FenceFile, d.line, where+" is not installed on this machine", c.remedy(d.Agent))
		c.oldParams(FenceFile, d.line, &d, d.Params)
		return found.Metadata, false
	case found.err != nil:
		c.warn(FenceFile, d.line, fmt.Sprintf("%s prints no metadata (%v), so neither its parameters nor its success can be checked", where, found.err),
			fmt.Sprintf("check that it runs (echo action=metadata | %s), and that it exits with 0 only when the machine is off", d.Agent))
		c.kind(&d, found.Metadata)
		return found.Metadata, false
	case !slices.Contains(found.Actions, "off") && !d.needsNoOff(found.Metadata):
		c.warn(FenceFile, d.line, where+" has no action off, so it cannot fence", "use another agent")
	default:
		c.kind(&d, found.Metadata)
	}
	c.params(FenceFile, d.line, &d, d.Params, found.Metadata)
	c.programs(&d, found.Metadata)
	return found.Metadata, true
}

// oldParams warns of old names of parameters where the agent cannot be asked, since it is not
// installed.
func (c *agentCheck) oldParams(file string, line int, d *Device, params []Param) {
	agent := fence.NameToday(d.Agent)
	if agent == "" || !errors.Is(c.described[d.Agent].err, fence.ErrNotInstalled) {
		return
	}
	for _, p := range params {
		key := foldKey(p.Key)
		if today, old := oldNames[key]; old && !stillUsed[key] {
			c.warn(file, line, fmt.Sprintf("%s has no parameter %q, which fence device %q sets", agent, p.Key, d.Name), calledToday(today))
		}
	}
}

// calledToday returns the remedy for an old name of a parameter, with the new one, if any.
func calledToday(name string) string {
	if name == "" {
		return "remove it"
	}
	return fmt.Sprintf("it is called %q today", name)
}

// neededPrograms are parameters with the path of a program without which the agent cannot
// work. Packages of agents often only recommend these programs.
var neededPrograms = map[string]bool{
	"amttool_path": true, "ipmitool_path": true, "powerman_path": true, "sbd_path": true,
	"snmpget_path": true, "snmpset_path": true, "snmpwalk_path": true, "sg_persist_path": true, "mpathpersist_path": true,
}

// programs warns of the first program that the agent needs and that is missing.
func (c *agentCheck) programs(d *Device, m fence.Metadata) {
	value := func(p fence.MetadataParam) string {
		for _, set := range d.Params {
			if sameKey(set.Key) == sameKey(p.Name) {
				return set.Value
			}
		}
		return p.Default
	}
	isOn := func(p fence.MetadataParam) bool {
		encrypts := p.Option == "ssh" || p.Option == "ssl"
		return encrypts && value(p) != "" && !slices.Contains(noWords, strings.ToLower(value(p)))
	}
	login := "telnet_path" // how the agent logs in unless it is told otherwise
	if i := slices.IndexFunc(m.Params, isOn); i >= 0 {
		login = m.Params[i].Option + "_path"
	}
	if agent := agentName(d.Agent); login == "ssl_path" && (agent == "fence_ilo" || agent == "fence_ilo2") {
		login = "gnutlscli_path" // others have this parameter and do not use it
	}

	for _, p := range m.Params {
		path := value(p)
		if !neededPrograms[p.Name] && p.Name != login || path == "" || c.runner.Installed(path) == nil {
			continue
		}
		c.warn(FenceFile, d.line, fmt.Sprintf("%s needs the executable %s, which is not installed on this machine (fence device %q)", agentName(d.Agent), path, d.Name),
			fmt.Sprintf("install it, or set %s", p.Name))
		return
	}
}

// remedy returns what to do about an agent that is not installed. If there is no agent of that
// name, it may be a misspelt one.
func (c *agentCheck) remedy(agent string) string {
	installed := c.runner.Agents()
	if name := agentName(agent); slices.Contains(installed, name) { // elsewhere
		return fmt.Sprintf("write agent = %q, which is found where it is installed", name)
	}
	known := append(fence.Known(), installed...)
	if fence.Gone(agent) || slices.Contains(known, agentName(agent)) {
		return fence.Remedy(agent)
	}
	const prefix = "fence_"
	word := strings.TrimPrefix(foldKey(agentName(agent)), prefix)
	var names []string
	for _, name := range known {
		name = strings.TrimPrefix(name, prefix)
		if strings.HasPrefix(name, word) {
			return fmt.Sprintf("did you mean %q?", prefix+name)
		}
		names = append(names, name)
	}
	if near := suggest(word, names); near != "" {
		return fmt.Sprintf("did you mean %q?", prefix+near)
	}
	return fence.Remedy(agent)
}

// use checks what a node's method adds to a device, and whether both together have all
// that the agent needs.
func (c *agentCheck) use(node, method string, use Use, m fence.Metadata) {
	d, _ := c.cfg.Device(use.Device)
	c.params(NodesFile, use.line, d, use.Params, m)

	set := map[string]bool{}
	for _, p := range mergeParams(use, d) {
		set[sameKey(p.Key)] = true
		set[oldNames[foldKey(p.Key)]] = true
		set[optionOf(m, p.Key)] = true
	}
	delete(set, "") // unknown ones
	for _, p := range m.Params {
		name := sameKey(p.Name)
		// Without a key fence_scsi asks corosync for one, which is not there.
		required := p.Required || name == "key" && agentName(d.Agent) == "fence_scsi"
		if !required || sentByServers[name] || set[name] || set[p.Option] || name == "plug" && set["key"] {
			continue
		}
		set[name] = true
		c.warn(NodesFile, use.line, fmt.Sprintf("%s needs the parameter %q, which neither the method %q of node %q nor the device %q sets",
			agentName(d.Agent), name, method, node, d.Name), "add it")
	}
}

// noWords are the values that switch a parameter of an agent off.
var noWords = []string{"0", "no", "off", "false"}

// allowed returns what an agent takes for a parameter, if it does not take a value, else "".
func allowed(p fence.MetadataParam, value string) string {
	is := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(w, value) })
	}
	switch {
	case len(p.Values) > 0 && !is(p.Values...):
		return "one of: " + strings.Join(p.Values, ", ")
	case p.Type == "boolean" && !is(append(noWords, "1", "yes", "on", "true")...):
		return "0 or 1"
	case (p.Type == "integer" || p.Type == "second") && strings.Trim(value, "0123456789") != "":
		return "a whole number"
	}
	return ""
}

// optionOf returns the switch that stands for a parameter on the agent's command line,
// empty if the agent does not know the parameter.
func optionOf(m fence.Metadata, key string) string {
	for _, p := range m.Params {
		if foldKey(p.Name) == foldKey(key) || sameKey(p.Name) == sameKey(key) {
			return p.Option
		}
	}
	return ""
}

// params warns of parameters that the agent does not know, and of values that it refuses.
func (c *agentCheck) params(file string, line int, d *Device, params []Param, m fence.Metadata) {
	set := map[string]bool{}
	for _, p := range slices.Concat(params, d.Params) {
		set[sameKey(p.Key)] = true
	}
	var names []string // that may have been meant
	known := map[string]fence.MetadataParam{}
	for _, p := range m.Params {
		known[sameKey(p.Name)] = p
		if !set[sameKey(p.Name)] {
			names = append(names, p.Name)
		}
	}

	for _, p := range params {
		key := sameKey(p.Key)
		about, ok := known[key]
		switch {
		case fence.IsDeclaration(key) && !slices.Contains([]string{wordYes, wordNo}, strings.ToLower(p.Value)):
			c.warn(file, line, fmt.Sprintf("%s = %s, which fence device %q sets, is neither yes nor no", p.Key, quote(p.Value), d.Name), `write "yes" or "no"`)
		case sentByServers[key] || fence.IsDeclaration(key) || fence.UnsentTo(d.Agent, p.Key, p.Value) != "":
		case !ok:
			cure := didYouMean(p.Key, names, "remove it")
			if today, old := oldNames[foldKey(p.Key)]; old && (today == "" || known[today].Name != "") && !set[today] {
				cure = calledToday(today)
			}
			c.warn(file, line, fmt.Sprintf("%s has no parameter %q, which fence device %q sets", agentName(d.Agent), p.Key, d.Name), cure)
		case (key == "version" || key == "help") && about.Type == "boolean" && !slices.Contains(noWords, strings.ToLower(p.Value)):
			c.warn(file, line, fmt.Sprintf("with %s = %s, which fence device %q sets, %s prints that and fences nothing", p.Key, quote(p.Value), d.Name, agentName(d.Agent)),
				"remove it")
		case m.StaysOn(p.Key, p.Value):
			c.warn(file, line, fmt.Sprintf("%s cannot switch %s off, as fence device %q asks", agentName(d.Agent), p.Key, d.Name), "remove it")
		case !p.Hidden && allowed(about, p.Value) != "":
			c.warn(file, line, fmt.Sprintf("%s takes no %s = %s, which fence device %q sets", agentName(d.Agent), p.Key, quote(p.Value), d.Name),
				"write "+allowed(about, p.Value))
		}
	}
}
