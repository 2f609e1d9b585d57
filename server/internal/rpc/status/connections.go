package status

import (
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/replica"
)

// ConnectionPeriod returns the mean time between a node's connection tests. All nodes together cost a server one handshake a second at most.
func ConnectionPeriod(cluster *ccs.Config) time.Duration {
	const leastSeconds = 30
	return time.Duration(max(len(cluster.Nodes), leastSeconds)) * time.Second
}

// steadiness knows since when the master has been in contact with each lock server. A node cannot tell a firewall from a server
// that is down, and the master can. The zero value is ready.
type steadiness struct {
	mu     sync.Mutex
	since  map[string]time.Time
	starts map[string]uint64
	looked time.Time
}

// note takes one look at the servers. cutOff has, for each of them, the others that cannot connect to it.
func (h *steadiness) note(s replica.Status, cutOff map[string][]string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, since, starts := time.Now(), map[string]time.Time{}, map[string]uint64{}
	if now.Sub(h.looked) > master.ContactLimit { // this server has stood still
		clear(h.since)
	}
	for _, p := range s.Peers {
		answers := p.Self || p.LastContact >= 0 && p.LastContact < master.ContactLimit
		if !s.Leading || !answers || len(cutOff[p.Name]) > 0 {
			continue
		}
		since[p.Name], starts[p.Name] = h.since[p.Name], p.Start
		if since[p.Name].IsZero() || p.Start != h.starts[p.Name] { // a restart can be too quick to look like a loss of contact
			since[p.Name] = now
		}
	}
	h.since, h.starts, h.looked = since, starts, now
}

// covers reports whether a server has been up and open to the other servers since a time.
func (h *steadiness) covers(server string, from time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	since, steady := h.since[server]
	return steady && since.Before(from)
}

// addConnectionTest adds what one session of a node has found, unless a fault of the server explains it.
func (m *Model) addConnectionTest(n *gulmv1.Node, report master.SessionReport) {
	n.ConnectionsUntested = n.GetConnectionsUntested() || report.Untested
	for _, f := range report.Failed {
		isKnown := slices.ContainsFunc(n.GetFailedConnections(), func(x *gulmv1.FailedConnection) bool { return x.GetServer() == f.Server })
		if !isKnown && m.steadiness.covers(f.Server, f.Previous) {
			n.FailedConnections = append(n.FailedConnections, &gulmv1.FailedConnection{
				Server: f.Server, Error: f.Text, FailingMs: time.Since(f.Since).Milliseconds(), PreviousMs: time.Since(f.Previous).Milliseconds(),
			})
		}
	}
	slices.SortFunc(n.GetFailedConnections(), func(a, b *gulmv1.FailedConnection) int { return strings.Compare(a.GetServer(), b.GetServer()) })
}
