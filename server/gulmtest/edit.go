package gulmtest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lock_gulmd/ccs"
)

// Edit changes the configuration with which servers are started from now on. Those that run learn
// of it from the log only.
func (c *Cluster) Edit(edit func(ccs.Source) (ccs.Source, error)) {
	c.t.Helper()
	source, err := edit(c.Config.Source())
	if err != nil {
		c.t.Fatalf("edited configuration: %v", err)
	}
	c.UseFiles(source)
}

// UseFiles replaces the files with which servers and nodes are started from now on.
func (c *Cluster) UseFiles(source ccs.Source) {
	c.t.Helper()
	config, err := ccs.Parse(source)
	if err != nil {
		c.t.Fatalf("configuration: %v", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Config = config
}

// config returns the files with which nodes are started now.
func (c *Cluster) config() *ccs.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Config
}

// writeConfig returns the .ccs files and makes the hosts that they name.
func (c *Cluster) writeConfig() ccs.Source {
	var nodes strings.Builder
	var servers []string
	add := func(name, address string) {
		c.hosts[address] = name
		c.Net.Host(name)
		second := ""
		if c.opt.TwoNetworks {
			other := strings.Replace(address, "127.0.", "127.1.", 1)
			c.hosts[other] = name
			second = fmt.Sprintf(" eth1 = %q", other)
		}
		methods := ""
		if c.opt.ClusterLease == 0 {
			methods = c.MethodsOf(name)
		}
		fmt.Fprintf(&nodes, "  %s { ip_interfaces { eth0 = %q%s } fence { %s } }\n", name, address, second, methods)
	}

	for i := range c.opt.Servers + c.opt.Spares {
		name := fmt.Sprintf("lk%d", i+1)
		if i < c.opt.Servers {
			servers = append(servers, fmt.Sprintf("%q", name))
		}
		if c.opt.Combined {
			c.nodes[name] = newNode(c, name)
		}
		add(name, fmt.Sprintf("127.0.1.%d", i+1))
	}
	for i := range c.opt.Nodes {
		name := fmt.Sprintf("n%d", i+1)
		c.nodes[name] = newNode(c, name)
		add(name, fmt.Sprintf("127.0.%d.%d", 2+i/200, i%200+1))
	}

	fenceServers, proves := "no", ""
	if c.opt.Proves != "" {
		proves = fmt.Sprintf(" proves = %q", c.opt.Proves)
	}
	if c.opt.FenceServers {
		fenceServers = "yes"
	}

	settings := c.opt.Settings
	if c.opt.ClusterLease > 0 {
		settings += fmt.Sprintf(" cluster_lease = %.1f", c.opt.ClusterLease.Seconds())
	}
	cluster := fmt.Sprintf("cluster { name = \"sim\" lock_gulm { servers = [%s] heartbeat_rate = %.3f allowed_misses = %d fence_servers = %q\n%s\n} }\n",
		strings.Join(servers, ", "), c.opt.HeartbeatRate.Seconds(), c.opt.AllowedMisses, fenceServers, settings)
	src := ccs.Source{
		Cluster: []byte(cluster), Nodes: []byte("nodes {\n" + nodes.String() + "}\n"),
		Fence: []byte("fence_devices { switch { agent = \"" + cmp.Or(c.opt.Agent, "fence_sim") + "\"" + proves + " } }\n"),
	}
	if c.opt.Fencing != nil {
		src.Fence = []byte("fence_devices { " + c.opt.Fencing.devices() + "}\n")
	}
	if rewrite := c.opt.Rewrite; rewrite != nil {
		src.Cluster, src.Nodes, src.Fence = rewrite(src.Cluster), rewrite(src.Nodes), rewrite(src.Fence)
	}
	return src
}

// listenAt gives a host its configured address, and takes the one that it had before.
func (c *Cluster) listenAt(name string) {
	n, _ := c.Config.Node(name)
	c.hostsMu.Lock()
	defer c.hostsMu.Unlock()
	maps.DeleteFunc(c.hosts, func(_, host string) bool { return host == name })
	for _, address := range n.Addrs {
		c.hosts[address.String()] = name
	}
}

// serverNames returns the machines on which lock servers can run.
func (c *Cluster) serverNames() []string { return slices.Sorted(maps.Keys(c.servers)) }
