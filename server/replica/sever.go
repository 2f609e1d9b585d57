package replica

import "net"

// applyRoster closes the connections of disks that are not in the roster any more. If this
// server's own disk is not, it ends.
func (s *layer) applyRoster() {
	roster := s.registry.roster()
	if err := s.cfg.forDisk().CheckMember(roster); err != nil {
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

// verifyPeers closes the connections of servers that VerifyPeer does not accept any more.
func (s *layer) verifyPeers() {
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

// severConnections closes every connection and prevents new ones, for good.
func (s *layer) severConnections(cause error) {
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

// VerifyPeers closes the connections of servers that Config.VerifyPeer does not accept any more.
func (r *Replica) VerifyPeers() { r.layer.verifyPeers() }
