package ccs

import (
	"net"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/proto/timing"
)

// Config is a whole cluster configuration: typed, complete and checked. Treat
// it and everything in it as read-only.
type Config struct {
	// Name is the cluster's name, 1 to 16 characters.
	Name string
	// Lock holds the settings of the section lock_gulm.
	Lock LockGulm
	// Nodes are all machines of the cluster, servers included, in the order
	// of nodes.ccs.
	Nodes []Node
	// Unfenced are names of machines without a fence device, and patterns such as "web-*". They may only
	// join lockspaces with leases.
	Unfenced []string
	// Devices are the fence devices in the order of fence.ccs.
	Devices []Device

	level     uint32 // see Level
	newestKey string
	warnings  []Fault
	agreed    *agreement
	source    *Source
	// defects are those that the loader has found.
	defects []Fault
	// nodeAt and deviceAt find nodes and devices by name.
	nodeAt, deviceAt map[string]int
}

// LockGulm holds the settings of the lock servers. Durations are positive.
type LockGulm struct {
	// Servers are the names of the lock servers in rank order: 1, 3, 4 or 5.
	Servers []string
	// HeartbeatRate is the pause between two heartbeats of a node.
	HeartbeatRate time.Duration
	// AllowedMisses is how many heartbeats may be lost before the node is expired.
	AllowedMisses int
	// CorePort is the TCP port of gRPC, RaftPort that of the replicated log.
	// A server's own section in nodes.ccs may set others: see [Config.Servers].
	CorePort, RaftPort int
	// Durability is always "disk": a reply means synced on a majority.
	Durability string
	// MaxLocks and MaxResources bound the lock table, MaxSessions the
	// logged-in sessions, MaxRequestsInFlight the unanswered requests of one
	// session, MaxLockspaces the lockspaces.
	MaxLocks, MaxResources, MaxSessions, MaxRequestsInFlight, MaxLockspaces int
	// HighLocks is the number of locks above which nodes are asked to give
	// back locks that they only cache. It is not above MaxLocks.
	HighLocks int
	// DropInterval is how often they are asked, while there are more.
	DropInterval time.Duration
	// FenceRetryPause is the pause after all methods of a node failed; it
	// doubles with each further round up to FenceRetryPauseMax.
	FenceRetryPause, FenceRetryPauseMax time.Duration
	// Automatic fencing is paused if at least three nodes vanish within BreakerWindow, and
	// these are more than BreakerNodes (0 for no such limit) or more than BreakerPercent
	// per cent of those that are logged in.
	BreakerNodes, BreakerPercent int
	BreakerWindow                time.Duration
	// TrustReboot: a new boot id proves that the node's earlier incarnation has ended.
	TrustReboot bool
	// FenceCommand is a program of the site that fences nodes in the place of the methods of
	// nodes.ccs: an absolute path, or empty for none.
	FenceCommand string
	// FenceServers: lock servers that vanish are expired and fenced like nodes.
	FenceServers bool
	// ClusterLease is 0 unless the cluster has leases only. Then it is the longest lease, and at least the expiry time; no
	// node has fence methods, and FenceServers is false.
	ClusterLease time.Duration
	// ManageDLM: the lock servers manage the locks of the kernels' DLM.
	ManageDLM bool
	// ReplaceServers: the lost disk of a lock server is replaced without an operator.
	ReplaceServers bool
	// FenceRehearsalInterval is how often the fence devices of each live node are tested;
	// 0 for never.
	FenceRehearsalInterval time.Duration
	// FenceStartDelay is how long nodes have to come back after a start of the whole cluster,
	// before they are fenced although no request waits for their locks.
	FenceStartDelay time.Duration
	// FenceSettleTime is how long a fence device may take to carry out an abandoned
	// attempt.
	FenceSettleTime time.Duration
	// Next is empty but in tests of upgrades.
	Next Next
}

// Node is one machine of the cluster.
type Node struct {
	// Name has 1 to 64 letters, digits, "_", "-" and ".".
	Name string
	// Interfaces are the node's addresses in file order, never empty.
	Interfaces []Interface
	// UseDev is the interface that "usedev" chooses; empty if it is not set.
	UseDev string
	// Addrs are the addresses for lock traffic, one in each network: that of UseDev, or all of the same family as the
	// first one.
	Addrs []netip.Addr
	// ID is the node's number, 0 if the lock servers choose it.
	ID int
	// CorePort and RaftPort replace the ports of lock_gulm for a server; 0
	// where the node does not set them.
	CorePort, RaftPort int
	// Methods are tried in this order; empty only for a lock server if
	// FenceServers is not set, or with FenceCommand.
	Methods []Method

	line int
	// fenceLine is the line where fence methods are missing, 0 if there are some.
	fenceLine int
}

// Interface is one network interface of a node.
type Interface struct {
	// Name is the interface's name, such as "eth1".
	Name string
	// Addr is its address, IPv4 or IPv6.
	Addr netip.Addr

	line int
}

// Method is one way to fence a node; it needs all its devices to succeed.
type Method struct {
	// Name is unique within the node.
	Name string
	// Uses run in file order and may name one device several times.
	Uses []Use

	line int
}

// Use is one use of a fence device within a method.
type Use struct {
	// Device is the name of a device in fence.ccs.
	Device string
	// Timeout replaces the device's one; 0 where the use does not set it.
	Timeout time.Duration
	// Params go before the device's own and win over them.
	Params []Param

	line int
	// sharedWith is another node that has one of its outlets, empty if there is none.
	sharedWith string
	// addressSharedWith is that node if the agent turns out to ignore the plug.
	addressSharedWith string
}

// Device is a fence device: an agent and what it needs to know.
type Device struct {
	// Name is unique in fence.ccs.
	Name string
	// Agent is the program: a bare name to be found in PATH, or an absolute path.
	Agent string
	// Timeout bounds one run of the agent.
	Timeout time.Duration
	// Params are the agent's parameters without "agent", "timeout" and "proves".
	Params []Param
	// Power: when the agent succeeds the machine has lost its power, so it comes back with
	// another boot id. Otherwise the machine is only cut off.
	Power bool
	// proves is the value of that key, as written or by default.
	proves string

	line      int
	provesSet bool
	// timeoutSet: Timeout is written in the file, and is not the default.
	timeoutSet bool
}

// Param is one parameter of a fence agent. Either Value or Secret holds its
// value.
type Param struct {
	// Key is spelled as in the file.
	Key string
	// Value is the value of a parameter that is no secret.
	Value string
	// Hidden: the value is a secret, and Secret holds it.
	Hidden bool
	// Secret is empty unless Hidden.
	Secret Secret
}

// text returns the value, also if it is a secret.
func (p Param) text() string {
	if p.Hidden {
		return p.Secret.Reveal()
	}
	return p.Value
}

// Server is a lock server with the addresses that it listens on. If there are several, they are separated
// by commas.
type Server struct {
	// Name is the server's name in nodes.ccs.
	Name string
	// Rank is its place in the list of servers, 1 for the first.
	Rank int
	// CoreAddr is "host:port" of gRPC, RaftAddr that of the replicated log.
	CoreAddr, RaftAddr string
}

// Node returns the node of this name. The name is case-sensitive.
func (c *Config) Node(name string) (*Node, bool) {
	i, ok := c.nodeAt[name]
	if !ok {
		return nil, false
	}
	return &c.Nodes[i], true
}

// IsUnfenced reports whether a machine of this name may log in without fence methods.
func (c *Config) IsUnfenced(name string) bool {
	if n, ok := c.Node(name); ok && (len(n.Methods) > 0 || c.LeasesOnly()) {
		return c.LeasesOnly()
	}
	return slices.ContainsFunc(c.Unfenced, func(pattern string) bool {
		matches, err := path.Match(pattern, name)
		return err == nil && matches
	})
}

// GreatestID returns the greatest ID of a node, 0 if none has one.
func (c *Config) GreatestID() (greatest int) {
	for i := range c.Nodes {
		greatest = max(greatest, c.Nodes[i].ID)
	}
	return greatest
}

// NodeOf returns the node that a host name or an address stands for: one of its addresses, or its
// name in any case, with or without the domain. It returns false if that fits no node or several.
func (c *Config) NodeOf(host string) (*Node, bool) {
	if n, ok := c.Node(host); ok {
		return n, true
	}
	addr, err := netip.ParseAddr(host)
	isAddr := err == nil

	var found *Node
	for i := range c.Nodes {
		n := &c.Nodes[i]
		hasAddr := slices.ContainsFunc(n.Interfaces, func(face Interface) bool { return face.Addr == addr.Unmap() })
		if isAddr && !hasAddr || !isAddr && !sameHost(n.Name, host) {
			continue
		}
		if found != nil {
			return nil, false
		}
		found = n
	}
	return found, found != nil
}

// sameHost reports whether two names of hosts mean the same one: case and a dot at the end do not
// matter, nor does a domain that only one of them has.
func sameHost(a, b string) bool {
	a, b = strings.TrimSuffix(a, "."), strings.TrimSuffix(b, ".")
	shortA, domainA, _ := strings.Cut(a, ".")
	shortB, domainB, _ := strings.Cut(b, ".")
	return strings.EqualFold(a, b) || strings.EqualFold(shortA, shortB) && (domainA == "") != (domainB == "")
}

// Device returns the fence device of this name.
func (c *Config) Device(name string) (*Device, bool) {
	i, ok := c.deviceAt[name]
	if !ok {
		return nil, false
	}
	return &c.Devices[i], true
}

// index prepares Node and Device.
func (c *Config) index() {
	c.nodeAt = make(map[string]int, len(c.Nodes))
	for i := range c.Nodes {
		c.nodeAt[c.Nodes[i].Name] = i
	}
	c.deviceAt = make(map[string]int, len(c.Devices))
	for i := range c.Devices {
		c.deviceAt[c.Devices[i].Name] = i
	}
}

// IsServer reports whether the node is one of the lock servers.
func (c *Config) IsServer(name string) bool {
	for _, server := range c.Lock.Servers {
		if server == name {
			return true
		}
	}
	return false
}

// Servers returns the lock servers in rank order, with default ports filled in.
func (c *Config) Servers() []Server {
	servers := make([]Server, 0, len(c.Lock.Servers))
	for i, name := range c.Lock.Servers {
		n, ok := c.Node(name)
		if !ok {
			continue // only while a configuration is being checked
		}
		core, raft := c.ports(n)
		servers = append(servers, Server{
			Name:     name,
			Rank:     i + 1,
			CoreAddr: n.addresses(func(a netip.Addr) string { return net.JoinHostPort(a.String(), strconv.Itoa(core)) }),
			RaftAddr: n.addresses(func(a netip.Addr) string { return net.JoinHostPort(a.String(), strconv.Itoa(raft)) }),
		})
	}
	return servers
}

// Address returns the addresses for lock traffic, separated by commas.
func (n *Node) Address() string { return n.addresses(netip.Addr.String) }

func (n *Node) addresses(text func(netip.Addr) string) string {
	list := make([]string, len(n.Addrs))
	for i, a := range n.Addrs {
		list[i] = text(a)
	}
	return strings.Join(list, ",")
}

// Networks is the greatest number of addresses for lock traffic that a node has.
func (c *Config) Networks() (most int) {
	for i := range c.Nodes {
		most = max(most, len(c.Nodes[i].Addrs))
	}
	return most
}

// ports returns the ports that a server listens on.
func (c *Config) ports(n *Node) (core, raft int) {
	core, raft = c.Lock.CorePort, c.Lock.RaftPort
	if n.CorePort != 0 {
		core = n.CorePort
	}
	if n.RaftPort != 0 {
		raft = n.RaftPort
	}
	return core, raft
}

// Quorum is how many servers must agree: more than half of the configured ones.
func (c *Config) Quorum() int { return len(c.Lock.Servers)/2 + 1 }

// Expiry is how long after its last heartbeat a node is expired:
// heartbeat_rate x (allowed_misses + 1).
func (c *Config) Expiry() time.Duration { return c.Lock.Expiry() }

// Expiry is how long after its last heartbeat a node is expired.
func (g LockGulm) Expiry() time.Duration {
	return timing.Expiry(g.HeartbeatRate, g.AllowedMisses)
}

// Warnings lists settings that work but are probably not intended, sorted as faults are.
// A server should log them at its start; ccs_tool shows them.
func (c *Config) Warnings() []Fault { return c.warnings }
