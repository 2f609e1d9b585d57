package replica

import (
	"crypto/tls"
	"net"
	"time"

	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/roster"
)

// StreamLayer carries connections between servers. Its connections must be
// authenticated (mutual TLS, server certificates only), since a peer that can open
// one can commit commands.
type StreamLayer interface {
	net.Listener
	// Dial connects to the server at address within timeout.
	Dial(address string, timeout time.Duration) (net.Conn, error)
}

// Peer is one server of the cluster as configured: its Name, and the RaftAddr at which the others reach it.
type Peer = roster.Peer

// Mismatch says why a peer and this server refuse each other.
type Mismatch = link.Mismatch

// OverTCP returns a StreamLayer that accepts from a TCP listener. listening and dialing are the TLS settings
// for the two directions; each side must require a certificate of a lock server. With nil the
// connections are in plain text and not authenticated, for tests and loopback only.
func OverTCP(l net.Listener, listening, dialing *tls.Config) StreamLayer {
	return link.OverTCP(l, listening, dialing)
}

// Connections returns how many connections with other servers are open.
func (r *Replica) Connections() int { return r.layer.Connections() }

// VerifyPeers closes the connections of servers that Config.VerifyPeer does not accept any more.
func (r *Replica) VerifyPeers() { r.layer.VerifyPeers() }

// SetServers replaces the list of configured servers. Who has a vote changes by Add and Remove
// only: a server that is not in the list any more takes part until it is removed. One that has
// moved is looked for at its old address, too, until it answers at the new one.
func (r *Replica) SetServers(servers []Peer) { r.cfg.servers.Set(servers) }

// FoundServer says where a configured server answers. That address is dialled before the configured one. Other names are ignored.
func (r *Replica) FoundServer(found Peer) { r.cfg.servers.Found(found) }

// Moving returns the servers that were last known at another address than their configured one.
func (r *Replica) Moving() []Peer { return r.cfg.servers.Moving() }
