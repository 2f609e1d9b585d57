package link

import "net"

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
