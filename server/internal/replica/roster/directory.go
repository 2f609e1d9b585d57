package roster

import (
	"slices"
	"sync"

	"lock_gulmd/proto/host"
)

// Peer is one server of the cluster as configured.
type Peer struct {
	Name     string // the server's name, 1 to 255 bytes; its identity in the log
	RaftAddr string // where the other servers reach it, host:port; several are separated by commas
}

// Directory has the configured servers and where they answer. It changes while the replica
// runs.
type Directory struct {
	mu    sync.Mutex
	peers []Peer // as configured, in rank order
	// addresses has where a server may answer, the likeliest address first. One that moves
	// answers at its old address until it is started at the new one; one that is not configured
	// any more still has its vote until it is removed.
	addresses map[string][]string
}

// NewDirectory returns the directory of the servers that are configured at a start.
func NewDirectory(peers []Peer) *Directory {
	d := &Directory{addresses: map[string][]string{}}
	d.Set(peers)
	return d
}

// Set replaces the configured servers.
func (d *Directory) Set(peers []Peer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.peers = slices.Clone(peers)
	for _, p := range peers {
		known := d.addresses[p.Name]
		if len(known) == 0 || host.EndpointsOverlap(known[0], p.RaftAddr) {
			d.addresses[p.Name] = []string{p.RaftAddr}
			continue
		}
		d.addresses[p.Name] = []string{known[0], p.RaftAddr}
	}
}

// SeveralNetworks reports whether a server has several addresses.
func (d *Directory) SeveralNetworks() bool {
	return slices.ContainsFunc(d.All(), func(p Peer) bool { return len(host.SplitEndpoint(p.RaftAddr)) > 1 })
}

// All returns the configured servers.
func (d *Directory) All() []Peer {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.peers)
}

// Has reports whether a server is configured.
func (d *Directory) Has(server string) bool {
	return slices.ContainsFunc(d.All(), func(p Peer) bool { return p.Name == server })
}

// AddressesOf returns where a server may answer, the likeliest address first.
func (d *Directory) AddressesOf(server string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.addresses[server])
}

// NoteAnswer records that a server has answered at an address. At the configured one it stays.
func (d *Directory) NoteAnswer(server, address string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if slices.Contains(d.peers, Peer{server, address}) {
		d.addresses[server] = []string{address}
	}
}

// Moving returns the configured servers that have not answered at their new address yet.
func (d *Directory) Moving() (peers []Peer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.peers {
		if len(d.addresses[p.Name]) > 1 {
			peers = append(peers, p)
		}
	}
	return peers
}

// IsHost reports whether a configured server has an address on the given host.
func (d *Directory) IsHost(hostname string) bool {
	return slices.ContainsFunc(d.All(), func(p Peer) bool {
		return slices.Contains(host.EndpointHosts(p.RaftAddr), hostname)
	})
}

// Found says where a configured server answers. That address is dialled before the configured one. Other names are ignored.
func (d *Directory) Found(found Peer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.peers {
		if p.Name == found.Name {
			d.addresses[p.Name] = slices.Compact([]string{found.RaftAddr, p.RaftAddr})
		}
	}
}

// Introduce takes the address that a member gives for itself, unless it is configured. A server that is to be removed keeps its vote for
// some time, but is not in the configuration with which the others start.
func (d *Directory) Introduce(member Peer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	configured := slices.ContainsFunc(d.peers, func(p Peer) bool { return p.Name == member.Name })
	if member.RaftAddr != "" && !configured {
		d.addresses[member.Name] = []string{member.RaftAddr}
	}
}
