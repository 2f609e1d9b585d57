package ccs

import "fmt"

// clusterLeaseKey is the key of lock_gulm that makes a cluster one with leases only.
const clusterLeaseKey = "cluster_lease"

// refusedLease is why that key never changes. A change could itself be among the lost entries, or be newer than a backup.
const refusedLease = "it is fixed at the bootstrap, since after log loss or a restore the servers must know what any holder was promised; " +
	"create a new cluster"

// LeasesOnly reports whether the cluster fences no machine, and permits only lockspaces with the policy lease.
func (c *Config) LeasesOnly() bool { return c.Lock.ClusterLease > 0 }

// checkLeasesOnly rejects what promises a fence, and turns off the default of fence_servers.
func (l *loader) checkLeasesOnly() {
	const never = ", but a cluster with " + clusterLeaseKey + " has leases only and fences no machine"
	g := &l.cfg.Lock
	if g.ClusterLease < g.Expiry() {
		l.fault(ClusterFile, l.lockLines[clusterLeaseKey], fmt.Sprintf("%s is %v, less than the expiry time of %v", clusterLeaseKey, g.ClusterLease, g.Expiry()),
			"it must be at least heartbeat_rate x (allowed_misses + 1)")
	}
	if line, isSet := l.lockLines["fence_servers"]; isSet && g.FenceServers {
		l.fault(ClusterFile, line, "fence_servers is on"+never, "remove it")
	}
	g.FenceServers = false
	if g.FenceCommand != "" {
		l.fault(ClusterFile, l.lockLines[commandKey], commandKey+" is set"+never, "remove it")
	}
	for i := range l.cfg.Nodes {
		if n := &l.cfg.Nodes[i]; len(n.Methods) > 0 {
			l.fault(NodesFile, n.Methods[0].line, fmt.Sprintf("the node %q has a fence method%s", n.Name, never), "remove the method")
		}
	}
}
