package link

import (
	"fmt"
	"net"

	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/roster"
)

// acceptHello is the acceptor's side of the exchange.
func (s *Layer) acceptHello(conn net.Conn) (peer string, err error) {
	h, err := handshake.ReadHello(conn)
	if err != nil {
		return "", fmt.Errorf("%s: %w", conn.RemoteAddr(), err)
	}

	// The check comes first: it may let this server join the peer's cluster.
	ours := s.checkPeer(conn, h, "")
	msg := append(handshake.EncodeMessage(handshake.KindHello, s.registry.Hello(h.Server).Encode()), handshake.EncodeMessage(handshake.KindVerdict, ours.Encode())...)
	if _, err := conn.Write(msg); err != nil {
		return h.Server, err
	}
	if ours.Code != handshake.VerdictOK {
		return h.Server, s.conclude(conn, h.Server, h, ours, handshake.Verdict{})
	}

	theirs, err := handshake.ReadVerdict(conn)
	if err != nil {
		return h.Server, err
	}
	return h.Server, s.conclude(conn, h.Server, h, ours, theirs)
}

// dialHello is the dialer's side of the exchange.
func (s *Layer) dialHello(conn net.Conn, want string) error {
	if _, err := conn.Write(handshake.EncodeMessage(handshake.KindHello, s.registry.Hello(want).Encode())); err != nil {
		return err
	}

	h, err := handshake.ReadHello(conn)
	if err != nil {
		s.registry.Note(want, roster.Sight{Err: err})
		return err
	}
	theirs, err := handshake.ReadVerdict(conn)
	if err != nil {
		s.registry.Note(want, roster.Sight{Err: err})
		return err
	}

	// A peer that refuses this server reads no verdict any more.
	ours := s.checkPeer(conn, h, want)
	if theirs.Code == handshake.VerdictOK {
		if _, err := conn.Write(handshake.EncodeMessage(handshake.KindVerdict, ours.Encode())); err != nil {
			return err
		}
	}
	return s.conclude(conn, want, h, ours, theirs)
}

// checkPeer returns the verdict on a peer that has sent its hello and reports a
// refusal. want is the name that the peer must have, or "".
func (s *Layer) checkPeer(conn net.Conn, h handshake.Hello, want string) handshake.Verdict {
	if s.cfg.NoHello {
		return handshake.Verdict{}
	}
	v := s.examinePeer(conn, h, want)
	if v.Code != handshake.VerdictOK {
		s.reportMismatch(h, v, false)
	}
	return v
}

func (s *Layer) examinePeer(conn net.Conn, h handshake.Hello, want string) handshake.Verdict {
	refuse := func(code handshake.VerdictCode, format string, args ...any) handshake.Verdict {
		return handshake.Verdict{Code: code, Text: fmt.Sprintf(format, args...)}
	}

	switch {
	case h.Cluster != s.cfg.Cluster:
		return refuse(handshake.VerdictCluster, "server %s belongs to cluster %s, server %s to cluster %s", h.Server, h.Cluster, s.cfg.Server, s.cfg.Cluster)
	case h.Server == s.cfg.Server:
		return refuse(handshake.VerdictServer, "two servers have the name %s", h.Server)
	case want != "" && h.Server != want:
		return refuse(handshake.VerdictServer, "server %s answers at the address of server %s", h.Server, want)
	case h.Target != s.cfg.Server:
		return refuse(handshake.VerdictServer, "server %s answers at the address where server %s looks for %s", s.cfg.Server, h.Server, h.Target)
	}

	if s.cfg.VerifyPeer != nil {
		if err := s.cfg.VerifyPeer(untracked(conn), h.Server); err != nil {
			return refuse(handshake.VerdictServer, "server %s failed authentication: %v", h.Server, err)
		}
	}

	// A founded cluster has its configuration in the log.
	founded := h.Roster.Cluster != "" || s.registry.IsMember()
	if !founded && h.Digest != s.cfg.ConfigDigest {
		return refuse(handshake.VerdictConfig, "the configurations of servers %s and %s differ", s.cfg.Server, h.Server)
	}

	if s.cfg.CheckLevel != nil {
		if err := s.cfg.CheckLevel(h.Level); err != nil {
			return refuse(handshake.VerdictLevel, "the binary of server %s is too old: %v", h.Server, err)
		}
	}
	if h.Level < s.cfg.MinLevel {
		return refuse(handshake.VerdictLevel, "the binary of server %s is too old for a rolling upgrade to %s: install %s on all lock servers first, "+
			"or stop the whole cluster for its upgrade", h.Server, s.cfg.Release, s.cfg.MinRelease)
	}

	changed, err := s.registry.Learn(h.Roster)
	if err != nil {
		return refuse(handshake.VerdictBusy, "server %s cannot record the disks of its cluster: %v", s.cfg.Server, err)
	}
	if changed {
		s.applyRoster()
	}
	if v := s.registry.Examine(h); v.Code != handshake.VerdictOK {
		return v
	}

	v, err := s.ledger.CheckDisk(h)
	if err != nil {
		return refuse(handshake.VerdictBusy, "server %s cannot record the disk of server %s: %v", s.cfg.Server, h.Server, err)
	}
	return v
}

// conclude ends an exchange with the server called peer: it notes what that has shown,
// and returns an error if one of the two servers refuses the other.
func (s *Layer) conclude(conn net.Conn, peer string, h handshake.Hello, ours, theirs handshake.Verdict) error {
	if theirs.Code != handshake.VerdictOK {
		s.reportMismatch(h, theirs, true)
	}

	// The operator needs the reason that does not end by itself.
	refusal := ours
	if theirs.Code != handshake.VerdictOK && (ours.Code == handshake.VerdictOK || ours.Code.IsOrdinary()) {
		refusal = theirs
	}
	if s.cfg.Servers.Has(peer) {
		s.registry.Note(peer, roster.Sight{Hello: h, Refusal: refusal})
	}

	switch refusal.Code {
	case handshake.VerdictOK:
		s.identify(conn, h)
		s.cfg.Servers.Introduce(roster.Peer{Name: h.Server, RaftAddr: h.Address})
		s.Met(h.Server, h.Starts)
		return nil
	case handshake.VerdictUnfounded, handshake.VerdictNewServer:
		return fmt.Errorf("%w: %w", ErrRefused, handshake.ErrNotYet)
	}
	return fmt.Errorf("%w: %s", ErrRefused, refusal.Text)
}

// Mismatch says why a peer and this server refuse each other.
type Mismatch struct {
	Peer   string // the other server's name as it gave it, or its address
	Field  string // "protocol", "cluster", "server", "config", "disk", "level", or ""
	Ours   string // this server's value, for cluster and config
	Theirs string // the peer's value, for cluster and config
	Remote bool   // the peer refused this server, not the other way round
	Reason string // why, for operators
	Err    error  // ErrRefused with the reason
}

func (s *Layer) reportMismatch(h handshake.Hello, v handshake.Verdict, remote bool) {
	if s.cfg.OnMismatch == nil || v.Code.IsOrdinary() {
		return
	}
	m := Mismatch{Peer: h.Server, Field: v.Code.Field(), Remote: remote, Reason: v.Text, Err: fmt.Errorf("%w: %s", ErrRefused, v.Text)}
	switch v.Code {
	case handshake.VerdictCluster:
		m.Ours, m.Theirs = s.cfg.Cluster, h.Cluster
	case handshake.VerdictConfig:
		m.Ours, m.Theirs = s.cfg.ConfigDigest, h.Digest
	}
	s.cfg.OnMismatch(m)
}
