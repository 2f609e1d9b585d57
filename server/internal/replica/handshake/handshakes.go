package handshake

import (
	"net"

	"lock_gulmd/proto/transport"
)

// Of Config.MaxHandshakes, one address may use a quarter. The addresses of configured servers share one half, and
// all others the other half. So strangers keep no server out.
const (
	addressShare  = 4
	StrangerShare = 2
)

// Slots counts the connections that have not yet said who they are.
type Slots struct {
	isServer           func(host string) bool
	servers, strangers *transport.Lobby[net.Conn]
}

// NewSlots holds up to most connections. isServer reports whether a configured server has an address on a host.
func NewSlots(most int, isServer func(host string) bool) *Slots {
	strangers, perHost := most/StrangerShare, most/addressShare
	return &Slots{isServer: isServer, servers: transport.NewLobby[net.Conn](most-strangers, perHost), strangers: transport.NewLobby[net.Conn](strangers, perHost)}
}

// Enter counts a new connection until Leave. At a limit it returns an older one, which the caller closes.
func (h *Slots) Enter(conn net.Conn) (displaced net.Conn, full bool) {
	host := transport.PeerHost(conn.RemoteAddr())
	if h.isServer(host) {
		return h.servers.Enter(host, conn)
	}
	return h.strangers.Enter(host, conn)
}

// Leave ends the count of a connection.
func (h *Slots) Leave(conn net.Conn) {
	h.servers.Leave(conn)
	h.strangers.Leave(conn)
}

// Count returns from how many addresses connections are counted, and how many connections come from no server.
func (h *Slots) Count() (hosts, strangers int) {
	_, servers := h.servers.Count()
	strangers, hosts = h.strangers.Count()
	return servers + hosts, strangers
}
