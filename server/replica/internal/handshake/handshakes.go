package handshake

import (
	"fmt"
	"net"
	"sync"
)

// Of Config.MaxHandshakes, one address may use a quarter, and all addresses that belong to no
// configured server may use half. So strangers keep no server out.
const (
	addressShare  = 4
	StrangerShare = 2
)

// Slots counts the connections that have not yet said who they are.
type Slots struct {
	most     int
	isServer func(host string) bool

	mu     sync.Mutex
	byHost map[string]int
}

// NewSlots admits up to most connections. isServer reports whether a configured server has an address on a host.
func NewSlots(most int, isServer func(host string) bool) *Slots {
	return &Slots{most: most, isServer: isServer, byHost: map[string]int{}}
}

// hostOf returns an address without its port.
func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// Enter counts a new connection until leave, or returns an error that names the limit.
func (h *Slots) Enter(conn net.Conn) error {
	host := hostOf(conn.RemoteAddr().String())
	perHost, strangers := max(1, h.most/addressShare), max(1, h.most/StrangerShare)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.byHost[host] >= perHost:
		return fmt.Errorf("address %s has %d already", host, perHost)
	case !h.isServer(host) && h.strangers() >= strangers:
		return fmt.Errorf("addresses of no lock server have %d already, %s is one of them", strangers, host)
	}

	h.byHost[host]++
	return nil
}

// strangers counts the connections from addresses of no server. The caller holds mu.
func (h *Slots) strangers() int {
	n := 0
	for host, count := range h.byHost {
		if !h.isServer(host) {
			n += count
		}
	}
	return n
}

// Leave ends the count of a connection.
func (h *Slots) Leave(conn net.Conn) {
	host := hostOf(conn.RemoteAddr().String())
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byHost[host]--; h.byHost[host] == 0 {
		delete(h.byHost, host)
	}
}

// Count returns from how many addresses connections are counted, and how many connections come from no server.
func (h *Slots) Count() (hosts, strangers int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.byHost), h.strangers()
}
