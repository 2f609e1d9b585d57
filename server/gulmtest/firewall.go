package gulmtest

import (
	"slices"
	"time"
)

// BlockPort makes new connections from a host to an address, given as host:port, hang until UnblockPorts. With Reset they are
// refused. Established connections, and those in the other direction, continue to work.
func (n *Network) BlockPort(from, address string, opts ...CutOption) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.firewall[route{from, address}] = slices.Contains(opts, Reset)
	n.wakeAll()
}

// UnblockPorts undoes every BlockPort.
func (n *Network) UnblockPorts() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.firewall)
	n.wakeAll()
}

// DropConnections makes the established connections from a host to an address lose all further bytes, as a firewall does
// that has forgotten them. With Reset they break instead.
func (n *Network) DropConnections(from, address string, opts ...CutOption) {
	n.mu.Lock()
	defer n.mu.Unlock()
	dead := &link{cut: true, ends: [2]*uplink{{}, {}}}
	for _, p := range n.pipes {
		if p.from.host.name != from || p.to.local.String() != address {
			continue
		}
		for _, direction := range []*pipe{p, p.from.in} {
			if slices.Contains(opts, Reset) {
				direction.abort(time.Now())
			} else {
				direction.fwd, direction.back = dead, dead
			}
		}
	}
	n.wakeAll()
}
