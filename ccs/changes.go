package ccs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/proto/host"
)

// Change is one difference between the configuration that is in force and another one.
type Change struct {
	// Key is a path such as "cluster/lock_gulm/heartbeat_rate". A node or a device that is
	// added or removed is one change, such as "nodes/fs01".
	Key string
	// Before and After are values as in the files, empty where there is none. Of a node that is
	// added or removed it is the address, of a device the agent. Secrets are not shown.
	Before, After string
	// Effect says when and how the change takes effect. It is empty for one that is refused.
	Effect string
	// Refusal is why the change cannot be made, with the remedy; empty if it can.
	Refusal string
}

// When changes take effect.
const (
	effectNow     = "at once"
	effectTerm    = "at once: the servers begin a new term, which takes about 0.1 s"
	effectLonger  = "at once, up to each node's shortest lease; new leases must be at least as long"
	effectShorter = "at the next login of each node; a restart of gulm_noded is not a login"
	effectSession = "at the next login of each session; a lower limit also slows those that exceed it"
	effectLogin   = "at the next login of the node"
	effectStart   = "at the next start of the whole cluster"
	refusedName   = "the name is in all certificates and on the disks of the servers; bootstrap a new cluster under the new name"
	refusedLeave  = "none of the current servers would be left to hand the locks over; keep one of them, and remove it afterwards"
	effectMount   = "from the next mount on"
	refusedMoving = "%s would move at the same time, and the cluster would lose quorum; move one server and restart it, then the next one. To move all at once, first install the new addresses with gulm_tool cert bundle and join, restart the servers there, and apply the files afterwards"
)

// What stands for the values of secrets that differ.
const (
	oldSecret = "a secret"
	newSecret = "another secret"
)

// Changes returns what differs, sorted by file and key, with the effect of each change while the
// cluster runs. It is empty if the configurations mean the same. Whether a node may be removed
// depends on its locks too, which are not known here.
func Changes(before, after *Config) []Change {
	return ChangesAfterMove(before, after, func(Server) bool { return false })
}

// ChangesAfterMove is Changes for a cluster in which some servers may already run at their new addresses. arrived reports
// whether a server of after does.
func ChangesAfterMove(before, after *Config, arrived func(Server) bool) []Change {
	d := differ{before: before, after: after, moved: movedServers(before, after, arrived)}
	was, is := before.statedValues(), after.statedValues()
	for key, v := range is {
		if old, ok := was[key]; !ok || old != v {
			d.add(key, old, v)
		}
	}
	for key, old := range was {
		if _, ok := is[key]; !ok {
			d.add(key, old, setValue{})
		}
	}
	if was, is := before.KernelDLM(), after.KernelDLM(); was != is {
		d.list = append(d.list, Change{Key: ProtocolKey, Before: was.String(), After: is.String(), Effect: effectMount})
	}
	slices.SortFunc(d.list, func(a, b Change) int {
		return cmp.Or(cmp.Compare(sectionRank(a.Key), sectionRank(b.Key)), cmp.Compare(a.Key, b.Key))
	})
	return slices.Compact(d.list)
}

// statedValues returns the values by their keys. The digest has a default for "proves" of an unlisted agent, but stating
// that value is a change, since new configurations need it.
func (c *Config) statedValues() map[string]setValue {
	all := map[string]setValue{}
	for _, v := range c.values() {
		all[v.key] = v
	}
	for _, d := range c.Devices {
		if d.isUnstated() {
			delete(all, "fence_devices/"+d.Name+"/proves")
		}
	}
	return all
}

// ProtocolKey is the key of the change by which the kernel's DLM uses another protocol. It follows from
// dlm_master and the addresses of the nodes.
const ProtocolKey = "nodes (protocol of the kernel's DLM)"

// DLM says how the DLM of each node's kernel shares its locks.
type DLM int32

// The values are those of gulm.v1.KernelDLM.
const (
	// DLMOverTCP: with those of the other nodes, over one network.
	DLMOverTCP DLM = 1 + iota
	// DLMOverSCTP: over several networks, which the DLM uses over SCTP only.
	DLMOverSCTP
	// DLMOfServers: with the lock servers.
	DLMOfServers
)

// String returns what is printed.
func (d DLM) String() string { return [...]string{"", "TCP", "SCTP", "lock servers"}[d] }

// KernelDLM returns how the kernels of the cluster share their locks.
func (c *Config) KernelDLM() DLM {
	switch {
	case c.Lock.ManageDLM:
		return DLMOfServers
	case c.Networks() > 1:
		return DLMOverSCTP
	}
	return DLMOverTCP
}

// sectionRank returns the place of the file that has the key.
func sectionRank(key string) int {
	top := strings.FieldsFunc(key, func(r rune) bool { return r == '/' || r == ' ' })[0]
	return slices.IndexFunc(fileOrder, func(file string) bool { return topSection[file] == top })
}

// differ collects the changes between two configurations.
type differ struct {
	before, after *Config
	moved         []string // servers that get other addresses or ports, and none of the old ones
	list          []Change
}

// add adds the change of a value. The values of a node or device that is new or gone are one
// change, which is added for each of them.
func (d *differ) add(key string, old, now setValue) {
	part := strings.SplitN(key, "/", 3)
	if len(part) == 3 && part[0] != topSection[ClusterFile] {
		if was, is := d.summary(part[0], part[1]); was == "" || is == "" {
			d.list = append(d.list, Change{Key: part[0] + "/" + part[1], Before: was, After: is, Effect: effectNow})
			return
		}
	}

	c := Change{Key: key, Before: old.shown(oldSecret), After: now.shown(newSecret)}
	switch part[0] {
	case topSection[ClusterFile]:
		c.Effect, c.Refusal = d.clusterEffect(part[len(part)-1])
	case topSection[NodesFile]:
		if len(part) == 3 && (d.followsDefault(part[1], part[2]) || d.isAddress(part[1], part[2], old, now)) {
			return
		}
		c.Effect, c.Refusal = d.nodeEffect(part[1], part[len(part)-1])
	default:
		c.Effect = effectNow
	}
	d.list = append(d.list, c)
}

// shown returns the value for people.
func (v setValue) shown(secret string) string {
	if v.secret {
		return secret
	}
	return v.text
}

// summary returns what stands for a whole node or device before and after, "" where it is missing.
func (d *differ) summary(section, name string) (was, is string) {
	of := func(c *Config) string {
		if section == topSection[NodesFile] {
			if n, ok := c.Node(name); ok {
				return quote(n.Address())
			}
			return ""
		}
		if device, ok := c.Device(name); ok {
			return quote(device.Agent)
		}
		return ""
	}
	return of(d.before), of(d.after)
}

// clusterEffect returns the effect of a key of cluster.ccs, or why it is refused.
func (d *differ) clusterEffect(key string) (effect, refusal string) {
	switch key {
	case "name":
		return "", refusedName
	case clusterLeaseKey:
		return "", refusedLease
	case "servers":
		return d.serversEffect()
	case "heartbeat_rate", "allowed_misses":
		if d.after.Expiry() <= d.before.Expiry() {
			return effectShorter, ""
		}
	case corePortKey, raftPortKey:
		if slices.ContainsFunc(d.moved, func(name string) bool { return d.followsDefault(name, key) }) {
			return d.moveEffect()
		}
	}
	for _, s := range lockSettings {
		if s.key == key && s.effect != "" {
			return s.effect, ""
		}
	}
	for _, s := range switchSettings {
		if s.key == key {
			return s.effect, ""
		}
	}
	return effectNow, ""
}

// serversEffect returns the effect of another list of servers.
func (d *differ) serversEffect() (effect, refusal string) {
	added := missingFrom(d.before, d.after.Lock.Servers)
	removed := missingFrom(d.after, d.before.Lock.Servers)
	if len(removed) == len(d.before.Lock.Servers) {
		return "", refusedLeave
	}

	parts := []string{effectNow}
	switch len(added) {
	case 0:
	case 1:
		parts = append(parts, added[0]+" joins when it is started with an empty disk")
	default:
		parts = append(parts, strings.Join(added, ", ")+" join one after the other when they are started with empty disks")
	}
	switch len(removed) {
	case 0:
	case 1:
		parts = append(parts, removed[0]+" leaves and is told to stop")
	default:
		parts = append(parts, strings.Join(removed, ", ")+" leave one after the other and are told to stop")
	}
	return strings.Join(parts, "; "), ""
}

// missingFrom returns which names are no servers of a configuration.
func missingFrom(c *Config, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), c.IsServer)
}

// nodeEffect returns the effect of a key of a node that stays, or why it is refused.
func (d *differ) nodeEffect(node, key string) (effect, refusal string) {
	if slices.Contains(d.moved, node) && slices.Contains([]string{"address", corePortKey, raftPortKey}, key) {
		return d.moveEffect()
	}
	if key == "nodeid" {
		return effectLogin, ""
	}
	return effectNow, ""
}

// moveEffect returns the effect of another address or port of a server, or why it is refused.
func (d *differ) moveEffect() (effect, refusal string) {
	if len(d.moved) > 1 {
		return "", fmt.Sprintf(refusedMoving, strings.Join(d.moved, ", "))
	}
	return "after a restart of lock server " + d.moved[0], ""
}

// movedServers returns the servers that stay, and cannot be reached at an old address until they are restarted.
func movedServers(before, after *Config, arrived func(Server) bool) []string {
	var moved []string
	for _, was := range before.Servers() {
		for _, is := range after.Servers() {
			if was.Name == is.Name && !(host.EndpointsOverlap(was.CoreAddr, is.CoreAddr) && host.EndpointsOverlap(was.RaftAddr, is.RaftAddr)) && !arrived(is) {
				moved = append(moved, was.Name)
			}
		}
	}
	return moved
}

// isAddress reports whether the change of an interface is one of the node's addresses for lock traffic, which is
// a change of its own.
func (d *differ) isAddress(node, key string, old, now setValue) bool {
	was, is := d.summary(topSection[NodesFile], node)
	unquoted := func(text string) string { return strings.Trim(text, `"`) }
	return strings.HasPrefix(key, "ip_interfaces/") && was != is &&
		(host.EndpointsOverlap(unquoted(was), unquoted(old.text)) || host.EndpointsOverlap(unquoted(is), unquoted(now.text)))
}

// followsDefault reports whether a port of a node is not its own before and after: it changes with
// the port of lock_gulm, or because the node becomes a lock server or is none any more.
func (d *differ) followsDefault(node, key string) bool {
	if key != corePortKey && key != raftPortKey {
		return false
	}
	own := func(c *Config) int {
		n, ok := c.Node(node)
		switch {
		case !ok:
			return 0
		case key == corePortKey:
			return n.CorePort
		}
		return n.RaftPort
	}
	return own(d.before) == 0 && own(d.after) == 0
}
