package config

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/host"
)

// The files of a new cluster, before the editor fills them in.
const (
	clusterTemplate = `# The settings that all lock servers share; see cluster.ccs(5).
# Before the first join: edit these files, and run "gulm_tool cert bundle".
# Afterwards: edit them, and run "gulm_tool config apply ./".
cluster {
  name = %q
  lock_gulm {
    # One, three, four or five machines of nodes.ccs.
    servers = []
%s  }
}
`
	nodesTemplate = `# Every machine, with its addresses and its fence methods in the order in which
# they are tried; see nodes.ccs(5), and "gulm_tool help node add".
nodes {
}
`
	fenceTemplate = `# The fence devices, with the parameters that all machines share; see fence.ccs(5).
# This file has passwords. "gulm_tool fence rehearse" tests the devices.
fence_devices {
}
`
)

// setting is a line of the section lock_gulm.
type setting struct{ key, value, comment string }

// configure returns the checked configuration, and the roles of its machines.
func (o *initOptions) configure(nodes []ccs.Node) (*ccs.Config, []cert.Machine, error) {
	settings, err := o.lockSettings(slices.ContainsFunc(nodes, func(n ccs.Node) bool {
		return len(n.Methods) == 0 && slices.Contains(o.serverOnly, n.Name)
	}))
	if err != nil {
		return nil, nil, err
	}
	src := ccs.Source{Cluster: fmt.Appendf(nil, clusterTemplate, o.cluster, settings), Nodes: []byte(nodesTemplate), Fence: []byte(fenceTemplate)}
	for _, d := range o.machines.devices {
		if src, err = addDevice(src, d); err != nil {
			return nil, nil, err
		}
	}
	for i := range nodes {
		if src, err = o.addMachine(src, &nodes[i]); err != nil {
			return nil, nil, err
		}
	}
	servers, err := o.chooseServers(nodes)
	if err != nil {
		return nil, nil, err
	}
	var machines []cert.Machine
	for i := range nodes {
		name := nodes[i].Name
		machines = append(machines, cert.Machine{Name: name, Server: slices.Contains(servers, name), Node: !slices.Contains(o.serverOnly, name)})
	}
	if src, err = ccs.AddServers(src, servers...); err != nil {
		return nil, nil, err
	}
	config, err := ccs.Parse(src)
	return config, machines, err
}

// chooseServers returns the names of the lock servers.
func (o *initOptions) chooseServers(nodes []ccs.Node) ([]string, error) {
	var names []string
	for i := range nodes {
		names = append(names, nodes[i].Name)
	}
	if len(names) == 0 {
		return nil, tool.Usage("name the machines, as in lk1 192.0.2.1 --fence pdu port=1, or give --corosync FILE")
	}
	var servers []string
	for _, name := range slices.Concat(o.servers, o.serverOnly) {
		if !slices.Contains(names, name) {
			return nil, tool.Usage("the lock server %q is not one of the machines%s", name, ccs.DidYouMean(name, names))
		}
		if !slices.Contains(servers, name) {
			servers = append(servers, name)
		}
	}
	if len(o.servers) == 0 {
		others := slices.DeleteFunc(names, func(name string) bool { return slices.Contains(servers, name) })
		servers = append(others[:min(len(others), max(0, 3-len(servers)))], servers...)
	}
	if len(servers) == 2 {
		return nil, tool.Usage("two lock servers cannot form a quorum after one fails: add a third machine with --server-only NAME, or choose one with --lock-servers NAME")
	}
	return servers, nil
}

// number matches a value that is written without quotes.
var number = regexp.MustCompile(`^-?[0-9]+(\.[0-9]+)?$`)

// lockSettings returns the lines of the section lock_gulm. witness: a lock server has no fence method.
func (o *initOptions) lockSettings(witness bool) (string, error) {
	if o.dlmMaster != "nodes" && o.dlmMaster != "servers" {
		return "", tool.Usage("--dlm-master %q: choose nodes or servers", o.dlmMaster)
	}
	list := []setting{
		{"heartbeat_rate", "2.0", "Seconds between heartbeats. A node expires after allowed_misses + 1 of them."},
		{"dlm_master", o.dlmMaster, `Where the locks of GFS2, OCFS2, Cluster MD and Cluster LVM are managed: "nodes" or "servers".`},
	}
	if o.leasesOnly {
		list = append(list, setting{"cluster_lease", "30.0", "Leases only: no machine is fenced. Seconds of the longest lease, fixed at the bootstrap."})
	} else if witness {
		list = append(list, setting{"fence_servers", "no", "The witness has no fence method. Nodes are still fenced."})
	}
	for _, text := range o.settings {
		key, value, ok := strings.Cut(text, "=")
		if !ok || !paramKey.MatchString(key) {
			return "", tool.Usage("--set %q: want KEY=VALUE, as in allowed_misses=4", text)
		}
		if at := slices.IndexFunc(list, func(s setting) bool { return s.key == key }); at >= 0 {
			list[at].value = value
		} else {
			list = append(list, setting{key: key, value: value})
		}
	}
	var b strings.Builder
	for _, s := range o.forMigration(list) {
		if s.comment != "" {
			fmt.Fprintf(&b, "    # %s\n", s.comment)
		}
		if !number.MatchString(s.value) {
			s.value = strconv.Quote(s.value)
		}
		fmt.Fprintf(&b, "    %s = %s\n", s.key, s.value)
	}
	return b.String(), nil
}

// addDevice adds a --device, which has its agent among its parameters.
func addDevice(src ccs.Source, d ccs.Device) (ccs.Source, error) {
	at := slices.IndexFunc(d.Params, func(p ccs.Param) bool { return p.Key == "agent" })
	if at < 0 {
		return src, tool.Usage("--device %s has no agent: add agent=fence_ipmilan, or the agent that fits the device", d.Name)
	}
	d.Agent = d.Params[at].Value
	d.Params = slices.Delete(d.Params, at, at+1)
	if err := readSecrets(d.Agent, d.Params); err != nil {
		return src, err
	}
	return ccs.AddDevice(src, d)
}

// addMachine adds a machine, after the checks whose remedy is on the command line and not in a file.
func (o *initOptions) addMachine(src ccs.Source, n *ccs.Node) (ccs.Source, error) {
	scripted := slices.ContainsFunc(o.settings, func(s string) bool { return strings.HasPrefix(s, "fence_command=") })
	switch {
	case len(n.Interfaces) == 0:
		return src, tool.Usage("%q is not followed by an IP address", n.Name)
	case len(n.Methods) == 0 && !scripted && !o.leasesOnly && !slices.Contains(o.serverOnly, n.Name):
		return src, tool.Usage("%s has no fence method: write --fence DEVICE after its name and address; "+
			"if the machines have no fence device and only run jobs, give --leases-only", n.Name)
	}
	for _, m := range n.Methods {
		flag := "--fence"
		for _, use := range m.Uses {
			if !slices.ContainsFunc(o.machines.devices, func(d ccs.Device) bool { return d.Name == use.Device }) {
				return src, tool.Usage("%s has %s %s, but no --device defines that", n.Name, flag, use.Device)
			}
			if err := readSecrets("", use.Params); err != nil {
				return src, err
			}
			flag = "--and"
		}
	}
	return ccs.AddNode(src, *n)
}

// readSecrets replaces parameters such as passwd_file with the secret itself, since the machines do not have the file.
func readSecrets(agent string, params []ccs.Param) error {
	for i, p := range params {
		key := ccs.SecretOfFile(agent, p.Key)
		if key == "" {
			continue
		}
		data, err := host.ReadFile(p.Value, host.MaxLine)
		if err != nil {
			return fmt.Errorf("%s: %w", p.Key, err)
		}
		secret, err := ccs.DecodeSecret(data)
		if err != nil {
			return fmt.Errorf("%s: %s %w: it must have the secret alone on one line, in UTF-8", p.Key, p.Value, err)
		}
		params[i] = ccs.Param{Key: key, Value: secret}
	}
	return nil
}
