package link

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"time"

	"lock_gulmd/proto/host"
	"lock_gulmd/server/internal/replica/roster"
)

// Servers may reach each other over several networks. The loss of one must not look like that of the leader, so a
// connection that gets no acknowledgements is replaced within the time that followers wait for it.

const (
	// headStart is how long a path may take to connect before the next one is tried beside it.
	headStart = 150 * time.Millisecond
	// pathPeriod is how often all paths are checked, whether they are in use or not.
	pathPeriod = 10 * time.Second
	// pathTimeout is how long a path may take to connect and to exchange the hello then.
	pathTimeout = 2 * time.Second
)

// connect connects to a server over the first path that works, and returns that path if there are several.
func (s *Layer) connect(list string, timeout time.Duration) (net.Conn, string, error) {
	paths := s.inDialOrder(host.SplitEndpoint(list))
	if len(paths) == 1 {
		conn, err := s.cfg.Stream.Dial(list, timeout)
		return conn, "", err
	}

	type attempt struct {
		conn net.Conn
		path string
		err  error
	}
	ended := make(chan attempt, len(paths))
	var errs []error
	for begun := 0; len(errs) < len(paths); {
		var next <-chan time.Time
		if begun < len(paths) {
			path := paths[begun]
			begun++
			go func() { // ends after the timeout
				conn, err := s.cfg.Stream.Dial(path, timeout)
				ended <- attempt{conn, path, err}
			}()
			next = time.After(headStart)
		}
		select {
		case <-next:
		case a := <-ended:
			if a.err != nil {
				errs = append(errs, a.err)
				continue
			}
			go func() {
				for range begun - len(errs) - 1 {
					if late := <-ended; late.err == nil {
						_ = late.conn.Close()
					}
				}
			}()
			return a.conn, a.path, nil
		}
	}
	return nil, "", errors.Join(errs...)
}

// brokenPath is an address on which a server does not answer, although it does on another one.
type brokenPath struct {
	server string
	err    error
}

// watchPaths checks all paths to servers that have several, also those that are not in use.
func (s *Layer) watchPaths() {
	for s.pause(pathPeriod) {
		broken := map[string]brokenPath{}
		for _, p := range s.cfg.Others() {
			s.checkPaths(p, broken)
		}

		s.mu.Lock()
		before := s.broken
		s.broken = broken
		s.mu.Unlock()
		for address, b := range broken {
			if _, known := before[address]; !known {
				s.log.Warn("lock server does not answer on one of its addresses", slog.String("peer", b.server), slog.String("address", address), slog.Any("err", b.err))
			}
		}
		for address, b := range before {
			if _, still := broken[address]; !still {
				s.log.Info("lock server answers on this address again", slog.String("peer", b.server), slog.String("address", address))
			}
		}
	}
}

// checkPaths adds the addresses on which a server does not answer to broken, unless it answers on none.
func (s *Layer) checkPaths(p roster.Peer, broken map[string]brokenPath) {
	paths := host.SplitEndpoint(p.RaftAddr)
	if len(paths) == 1 {
		return
	}
	timeout := pathTimeout + s.Pace.RoundTrips(2)
	silent := map[string]brokenPath{}
	for _, path := range paths {
		conn, err := s.cfg.Stream.Dial(path, timeout)
		if err == nil {
			conn, err = s.greet(conn, path, p.Name, timeout)
		}
		if err == nil {
			_ = conn.Close()
			s.mu.Lock()
			delete(s.failed, path)
			s.mu.Unlock()
		} else if !errors.Is(err, ErrRefused) {
			silent[path] = brokenPath{p.Name, err}
		}
	}
	if len(silent) < len(paths) {
		maps.Copy(broken, silent)
	}
}

// BrokenPaths describes the broken paths, one sentence each.
func (s *Layer) BrokenPaths() (out []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, address := range slices.Sorted(maps.Keys(s.broken)) {
		out = append(out, brokenPathText(s.cfg.Server, s.broken[address].server, address))
	}
	return out
}

// brokenPathText says that a server does not reach a peer at an address.
func brokenPathText(server, peer, address string) string {
	return fmt.Sprintf("network: lock server %s does not answer %s on %s, but on another address", peer, server, address)
}

// pause waits, and returns false once the layer is closed.
func (s *Layer) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.closed:
		return false
	}
}
