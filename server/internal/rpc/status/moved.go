package status

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/transport"
)

// sightingPeriods is for how many of ConnectionPeriod the call of a daemon counts. One that runs calls each lock server more often.
const sightingPeriods = 3

// sighting is where a node daemon or a lock server has called from, and which addresses its machine had.
type sighting struct {
	from netip.Addr
	own  []netip.Addr
	at   time.Time
	// configured is ccs.Node.Address at that time.
	configured string
}

// sightings has the newest one of each configured node. Every server keeps them, since there is no master once most lock
// servers have moved. The zero value is ready.
type sightings struct {
	mu     sync.Mutex
	newest map[string]sighting
	// heartbeats has the source of the newest one of each node daemon, on the master.
	heartbeats map[string]sighting
}

// NoteAddresses records a call of a node daemon or a lock server. from is its source, and own is gulmv1.LocateRequest.OwnAddresses.
func (m *Model) NoteAddresses(node, from string, own [][]byte) {
	source, err := netip.ParseAddr(from)
	n, configured := m.cfg.Cluster().Node(node)
	if err != nil || !configured || len(own) == 0 || len(own) > transport.MaxOwnAddresses {
		return
	}
	x := sighting{from: source.Unmap(), at: time.Now(), configured: n.Address()}
	for _, raw := range own {
		if a, ok := netip.AddrFromSlice(raw); ok {
			x.own = append(x.own, a.Unmap())
		}
	}
	m.sightings.store(&m.sightings.newest, node, x)
}

// NoteHeartbeat records the source of a node daemon's heartbeat.
func (m *Model) NoteHeartbeat(node, from string) {
	source, err := netip.ParseAddr(from)
	if _, configured := m.cfg.Cluster().Node(node); err == nil && configured {
		m.sightings.store(&m.sightings.heartbeats, node, sighting{from: source.Unmap(), at: time.Now()})
	}
}

// store puts a sighting into one of the two maps.
func (h *sightings) store(into *map[string]sighting, node string, x sighting) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if *into == nil {
		*into = map[string]sighting{}
	}
	(*into)[node] = x
}

// movedTo returns gulmv1.Node.MovedTo.
func (m *Model) movedTo(n *ccs.Node) string {
	m.sightings.mu.Lock()
	x, found := m.sightings.newest[n.Name]
	beat := m.sightings.heartbeats[n.Name]
	m.sightings.mu.Unlock()
	if !found || time.Since(x.at) > sightingPeriods*ConnectionPeriod(m.cfg.Cluster()) || x.configured != n.Address() || !x.showsMove(n) {
		return ""
	}
	if time.Since(beat.at) < m.cfg.Cluster().Expiry() && !slices.Contains(x.own, beat.from) {
		return "" // a copy of the machine has called, while the original still runs
	}
	for _, s := range m.cfg.Cluster().Servers() {
		if s.Name != n.Name {
			continue
		}
		// A server whose move is announced keeps its former address for a while.
		if known := m.cfg.Addresses.Paths(s); slices.Contains(host.EndpointHosts(known), x.from.String()) {
			return ""
		}
	}
	return x.from.String()
}

// showsMove reports whether a machine has got another address in place of its configured ones. The source alone cannot show
// that: it also differs behind NAT, and in a second network.
func (x *sighting) showsMove(n *ccs.Node) bool {
	isTranslated := !slices.Contains(x.own, x.from)
	isListed := slices.ContainsFunc(n.Interfaces, func(i ccs.Interface) bool { return i.Addr == x.from })
	hasConfigured := slices.ContainsFunc(n.Addrs, func(a netip.Addr) bool { return !a.IsGlobalUnicast() || slices.Contains(x.own, a) })
	return !isTranslated && !isListed && !hasConfigured
}
