package link

import (
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"lock_gulmd/proto/timing"
)

const (
	// checksPerSilence is how often connections are looked at within HeartbeatTimeout.
	checksPerSilence = 20
	// checksOnOnePath is the same if no server has a second address.
	checksOnOnePath = 6
	// deadRetransmits is after how many timeouts in a row a connection on the only path is dead, about 0.8 s in a LAN. From
	// then on TCP's pauses are longer than a new connection takes, even with a lost SYN.
	deadRetransmits = 2
	// keepalivePeriod lets the kernel probe a connection that is idle or waits for a reply.
	keepalivePeriod = time.Second
	// recentAck is for how long an acknowledgement shows that a path works. It is TCP's shortest retransmission timeout.
	recentAck = 200 * time.Millisecond
	// delayedAck is how long Linux holds an acknowledgement back, to send it with the reply.
	delayedAck = 40 * time.Millisecond
	// maxWindowProbes is how many keepalives or probes of a full window may be unanswered on a path that works. Linux answers one per
	// tcp_invalid_ratelimit, and the answer to the next may be on its way.
	maxWindowProbes = 2
)

// socket is the kernel's state of one connection.
type socket struct {
	conn   *net.TCPConn
	path   string // as in connectedDisk
	peer   string // the server that was dialed; "" before the hello, or if the connection was accepted
	server string // at the other end, whoever has dialed; "" before the hello
	info   unix.TCPInfo
	read   time.Time // when info was read
	// waited is for how long, at least, data has been on its way without any acknowledgement.
	waited time.Duration
}

// replaceDead closes connections whose path is dead, so that raft makes new ones.
func (s *Layer) replaceDead() {
	before := map[*net.TCPConn]socket{}
	for {
		period := s.cfg.HeartbeatTimeout / checksOnOnePath
		if s.cfg.Servers.SeveralNetworks() {
			period = s.cfg.HeartbeatTimeout / checksPerSilence
		}
		if !s.pause(timing.PollPause(period)) {
			return
		}
		all := s.sockets(before)
		for _, one := range all {
			if one.isUnanswered() && before[one.conn].isUnanswered() { // at the first check an answer may be on its way
				s.replace(one)
			}
		}
		clear(before)
		for _, one := range all {
			before[one.conn] = one
		}
	}
}

// sockets returns the open TCP connections. before has the result of the previous call.
func (s *Layer) sockets(before map[*net.TCPConn]socket) (all []socket) {
	s.mu.Lock()
	conns := maps.Clone(s.conns)
	s.mu.Unlock()
	for conn, disk := range conns {
		if t, ok := conn.(*tls.Conn); ok {
			conn = t.NetConn()
		}
		tcp, ok := conn.(*net.TCPConn)
		if !ok {
			continue
		}
		raw, err := tcp.SyscallConn()
		if err != nil {
			continue
		}
		peer := disk.server
		if disk.accepted {
			peer = ""
		}
		_ = raw.Control(func(fd uintptr) { // fails for a closed connection
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				all = append(all, socket{conn: tcp, path: disk.path, peer: peer, server: disk.server, info: *info, read: time.Now()}.after(before[tcp]))
			}
		})
	}
	return all
}

// replace gives an unanswered connection up once a new one has overtaken it. Until then it may only be slow, or be the last one
// that a firewall passes.
//
// The price is that a short outage restarts the transfer of a snapshot. A dead path is found too late to prevent a failover if all its
// connections wait for replies to acknowledged requests, and before Linux 5.4, whose TCP_INFO shows a lost route like a full window.
func (s *Layer) replace(lost socket) {
	if lost.path != "" {
		s.mu.Lock()
		s.failed[lost.path] = time.Now()
		s.mu.Unlock()
	}
	if lost.server == "" {
		_ = lost.conn.Close() // it has never worked
		return
	}
	if _, busy := s.replacing.LoadOrStore(lost.conn, true); busy {
		return
	}
	s.wg.Go(func() {
		defer s.replacing.Delete(lost.conn)
		if s.redial(lost.server) != nil {
			return
		}
		all := s.sockets(nil)
		for _, now := range all {
			if now.conn == lost.conn && now.sinceAck() >= time.Since(lost.read) {
				abandon(lost, all)
			}
		}
	})
}

// tryDial returns an error unless a new connection to a server passes the hello.
func (s *Layer) tryDial(server string) error {
	conn, err := s.Dial(raft.ServerAddress(server), s.cfg.HelloTimeout)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// abandon closes an unanswered connection and those that share its fault. Their users remove them from the list.
func abandon(lost socket, all []socket) {
	for _, other := range lost.deadSiblings(all) {
		_ = other.conn.Close()
	}
	_ = lost.conn.Close() // last, since its user takes the next connection at once
}

// inDialOrder sorts paths so that the one that failed last comes last.
func (s *Layer) inDialOrder(paths []string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedStableFunc(slices.Values(paths), func(a, b string) int { return s.failed[a].Compare(s.failed[b]) })
}

// deadSiblings returns the other connections on the path of an unanswered one, unless one of them shows that the path works.
// They are slow to notice the fault while they are idle or wait for a reply.
func (c socket) deadSiblings(all []socket) (dead []socket) {
	for _, other := range all {
		samePath := other.path == c.path && (c.path != "" || c.peer != "" && other.peer == c.peer)
		if !samePath || other.conn == c.conn {
			continue
		}
		if other.sinceAck() < recentAck {
			return nil
		}
		if !other.isOnlyBulk() {
			dead = append(dead, other)
		}
	}
	return dead
}

// after returns c with the wait that has continued since an earlier state.
func (c socket) after(earlier socket) socket {
	if earlier.info.Unacked > 0 && c.info.Unacked > 0 && c.info.Bytes_acked == earlier.info.Bytes_acked {
		c.waited = min(earlier.waited+c.read.Sub(earlier.read), c.sinceAck())
	}
	return c
}

// isOnlyBulk reports whether the connection may carry a snapshot on the only path. That would have to begin again.
func (c socket) isOnlyBulk() bool { return c.path == "" && c.info.Notsent_bytes > 0 }

func (c socket) sinceAck() time.Duration {
	return time.Duration(c.info.Last_ack_recv) * time.Millisecond
}

// isUnanswered reports whether the kernel has sent something repeatedly, and waits for an answer. It gets one also from a
// machine whose process does not read.
func (c socket) isUnanswered() bool {
	switch {
	case c.info.Probes > maxWindowProbes:
		return true
	case c.isOnlyBulk():
		return c.info.Retransmits >= 2*deadRetransmits
	case c.path == "":
		return c.info.Retransmits >= deadRetransmits
	case c.info.Retransmits > 0:
		return true
	case c.waited > time.Duration(c.info.Rto+c.info.Rtt)*time.Microsecond+delayedAck:
		// The first repetition is a tail loss probe. Retransmits counts only the second, which comes too late for followers.
		return true
	}
	isKeepalive := c.info.Notsent_bytes == 0 && c.sinceAck() >= keepalivePeriod/2
	return c.info.Probes > 0 && c.info.Snd_wnd > 0 && !isKeepalive // there is no route
}
