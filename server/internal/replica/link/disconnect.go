package link

import (
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/election"
)

// applyRoster closes the connections of disks that are not in the roster any more. If this
// server's own disk is not, it ends.
func (s *Layer) applyRoster() {
	roster := s.registry.Roster()
	if err := s.cfg.CheckMember(roster); err != nil {
		s.fail(err)
		return
	}

	var replaced []net.Conn
	s.mu.Lock()
	for conn, disk := range s.conns {
		if disk.server != "" && roster.Disks[disk.server] != disk.generation {
			replaced = append(replaced, conn)
			delete(s.conns, conn)
		}
	}
	s.mu.Unlock()
	for _, conn := range replaced {
		_ = conn.Close()
	}
}

// VerifyPeers closes the connections of servers that VerifyPeer does not accept any more.
func (s *Layer) VerifyPeers() {
	peers := map[net.Conn]string{}
	s.mu.Lock()
	for conn, disk := range s.conns {
		if disk.server != "" {
			peers[conn] = disk.server
		}
	}
	s.mu.Unlock()
	for conn, server := range peers {
		if err := s.cfg.VerifyPeer(conn, server); err != nil {
			s.warnLimited("connection to server refused", server, err)
			_ = conn.Close()
		}
	}
}

// SeverConnections closes every connection and prevents new ones, for good.
func (s *Layer) SeverConnections(cause error) {
	s.mu.Lock()
	if s.severed == nil {
		s.severed = cause
	}
	conns := s.conns
	s.conns = map[net.Conn]connectedDisk{}
	s.mu.Unlock()
	for c := range conns {
		_ = c.Close()
	}
}

const (
	// redialLimit is how long a follower may take to find out whether its leader's process has ended.
	redialLimit = 100 * time.Millisecond
	redialPause = time.Millisecond
)

// HasEnded reports whether a server's process has ended: it has no connection to this one any more, and its
// machine refuses new ones.
func (s *Layer) HasEnded(server string) bool {
	if s.cfg.NoRedial {
		return !s.IsConnected(server)
	}
	for limit := time.Now().Add(redialLimit); !s.IsConnected(server) && time.Now().Before(limit); {
		conn, err := s.Dial(raft.ServerAddress(server), redialLimit)
		if err == nil {
			_ = conn.Close()
			return false
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
		if !election.ConnectionEnded(err) || !s.pause(redialPause) { // a process that is ending closes its port last
			return false
		}
	}
	return false
}
