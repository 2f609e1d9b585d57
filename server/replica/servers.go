package replica

import (
	"slices"
	"sync"

	"lock_gulmd/proto/endpoint"
)

// directory has the configured servers and where they answer. It changes while the replica
// runs.
type directory struct {
	mu    sync.Mutex
	peers []Peer // as configured, in rank order
	// addresses has where a server may answer, the likeliest address first. One that moves
	// answers at its old address until it is started at the new one; one that is not configured
	// any more still has its vote until it is removed.
	addresses map[string][]string
}

func newDirectory(peers []Peer) *directory {
	d := &directory{addresses: map[string][]string{}}
	d.set(peers)
	return d
}

// set replaces the configured servers.
func (d *directory) set(peers []Peer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.peers = slices.Clone(peers)
	for _, p := range peers {
		known := d.addresses[p.Name]
		if len(known) == 0 || endpoint.Overlap(known[0], p.RaftAddr) {
			d.addresses[p.Name] = []string{p.RaftAddr}
			continue
		}
		d.addresses[p.Name] = []string{known[0], p.RaftAddr}
	}
}

// severalNetworks reports whether a server has several addresses.
func (d *directory) severalNetworks() bool {
	return slices.ContainsFunc(d.all(), func(p Peer) bool { return len(endpoint.Split(p.RaftAddr)) > 1 })
}

// all returns the configured servers.
func (d *directory) all() []Peer {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.peers)
}

// has reports whether a server is configured.
func (d *directory) has(server string) bool {
	return slices.ContainsFunc(d.all(), func(p Peer) bool { return p.Name == server })
}

// addressesOf returns where a server may answer, the likeliest address first.
func (d *directory) addressesOf(server string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.addresses[server])
}

// noteAnswer records that a server has answered at an address. At the configured one it stays.
func (d *directory) noteAnswer(server, address string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if slices.Contains(d.peers, Peer{server, address}) {
		d.addresses[server] = []string{address}
	}
}

// moving returns the configured servers that have not answered at their new address yet.
func (d *directory) moving() (peers []Peer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.peers {
		if len(d.addresses[p.Name]) > 1 {
			peers = append(peers, p)
		}
	}
	return peers
}

// isHost reports whether a configured server has an address on the given host.
func (d *directory) isHost(host string) bool {
	return slices.ContainsFunc(d.all(), func(p Peer) bool {
		return slices.Contains(endpoint.Hosts(p.RaftAddr), host)
	})
}

// others returns all other configured servers.
func (c Config) others() []Peer {
	return slices.DeleteFunc(c.servers.all(), func(p Peer) bool { return p.Name == c.Server })
}

// SetServers replaces the list of configured servers. Who has a vote changes by Add and Remove
// only: a server that is not in the list any more takes part until it is removed. One that has
// moved is looked for at its old address, too, until it answers at the new one.
func (r *Replica) SetServers(servers []Peer) { r.cfg.servers.set(servers) }

// FoundServer says where a configured server answers. That address is dialled before the configured one. Other names are ignored.
func (r *Replica) FoundServer(found Peer) {
	d := r.cfg.servers
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.peers {
		if p.Name == found.Name {
			d.addresses[p.Name] = slices.Compact([]string{found.RaftAddr, p.RaftAddr})
		}
	}
}

// Moving returns the servers that were last known at another address than their configured one.
func (r *Replica) Moving() []Peer { return r.cfg.servers.moving() }

// otherNames returns the names of all other configured servers.
func (c Config) otherNames() (names []string) {
	for _, p := range c.others() {
		names = append(names, p.Name)
	}
	return names
}
