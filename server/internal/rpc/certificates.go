package rpc

import (
	"context"
	"crypto/x509"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/internal/state"
)

// certificateLogPeriod is how often the log warns of a certificate that ends soon.
const certificateLogPeriod = 24 * time.Hour

// refusalLogPeriod is how often the log repeats that a certificate does not count: its node tries again and again.
const refusalLogPeriod = time.Minute

// certificates knows the certificates of callers, and their open streams.
type certificates struct {
	mu sync.Mutex
	// newest has the latest certificate of each caller, except of hosts that the cluster has forgotten.
	newest  map[identity.ID]callerCertificate
	streams map[*openStream]struct{}
	// refused says when the log has named a refusal: of a certificate, or of a caller's login.
	refused map[string]time.Time
}

// callerCertificate is how long a caller can call.
type callerCertificate struct {
	began, ends time.Time
	logged      time.Time // when the log has warned of its end
}

// openStream is a stream that ends when the certificate of its caller is revoked.
type openStream struct {
	peer *peer.Peer
	end  context.CancelCauseFunc
	// ending: it was told to end.
	ending bool
}

func newCertificates() *certificates {
	return &certificates{newest: map[identity.ID]callerCertificate{}, streams: map[*openStream]struct{}{}, refused: map[string]time.Time{}}
}

// note records the certificate of a caller, unless a newer one is known.
func (c *certificates) note(id identity.ID, cert *x509.Certificate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known, ok := c.newest[id]; !ok || cert.NotBefore.After(known.began) {
		c.newest[id] = callerCertificate{began: cert.NotBefore, ends: cert.NotAfter}
	}
}

// logsRefusal reports whether the log should name a refusal: not if it has the same lately.
func (c *certificates) logsRefusal(refusal string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if at, ok := c.refused[refusal]; ok && now.Sub(at) < refusalLogPeriod {
		return false
	}
	maps.DeleteFunc(c.refused, func(_ string, at time.Time) bool { return now.Sub(at) >= refusalLogPeriod })
	c.refused[refusal] = now
	return true
}

// ends returns when the certificate of a node ends, in unix milliseconds; 0 if it has shown none.
func (c *certificates) ends(id identity.ID) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known, ok := c.newest[id]; ok {
		return known.ends.UnixMilli()
	}
	return 0
}

// CertificateEnds returns when the newest certificate of each caller ends.
func (e *Edge) CertificateEnds() map[identity.ID]time.Time {
	c := e.certificates
	c.mu.Lock()
	defer c.mu.Unlock()
	ends := make(map[identity.ID]time.Time, len(c.newest))
	for id, known := range c.newest {
		ends[id] = known.ends
	}
	return ends
}

// follow adds a stream. The returned context ends when the certificate of its caller is revoked; leave
// removes the stream.
func (c *certificates) follow(ctx context.Context) (followed context.Context, leave func()) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ctx, func() {}
	}
	s := &openStream{peer: p}
	ctx, s.end = context.WithCancelCause(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.streams[s] = struct{}{}
	return ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.streams, s)
		s.end(nil)
	}
}

// CheckCertificates ends the streams of callers whose certificates are revoked, with that reason. If a
// stream does not end, the next call closes its connection. It also warns of certificates that end soon.
func (e *Edge) CheckCertificates() {
	defer e.forgetDeparted()   // last, since it waits for the state
	own := e.cfg.Credentials() // may read files
	c := e.certificates
	c.mu.Lock()
	defer c.mu.Unlock()
	for s := range c.streams {
		info, encrypted := s.peer.AuthInfo.(credentials.TLSInfo)
		if !encrypted {
			continue
		}
		_, err := own.Identify(info.State)
		switch {
		case err == nil:
		case s.ending:
			CloseConnection(s.peer.Addr)
		default:
			s.ending = true
			s.end(gulmerr.New(gulmerr.ErrPermission, "%v", err))
			e.log.Warn("stream ended, its certificate does not count any more", "audit", true, "address", s.peer.Addr.String(), "err", err)
		}
	}

	now := time.Now()
	if self := c.newest[own.ID]; !self.ends.Equal(own.Pair.Leaf.NotAfter) {
		c.newest[own.ID] = callerCertificate{began: own.Pair.Leaf.NotBefore, ends: own.Pair.Leaf.NotAfter}
	}
	for id, known := range c.newest {
		if known.ends.Sub(now) < identity.WarnBefore && known.ends.After(now.Add(-identity.WarnBefore)) && now.Sub(known.logged) >= certificateLogPeriod {
			known.logged = now
			c.newest[id] = known
			e.log.Warn("certificate expires soon", "caller", id.String(), "expires", known.ends)
		}
	}
}

// forgetDeparted drops the certificates of nodes that neither the configuration nor the state has.
func (e *Edge) forgetDeparted() {
	for id := range e.CertificateEnds() {
		_, known := e.cfg.Cluster().Node(id.Name)
		if known || id.Role != identity.Node {
			continue
		}
		e.cfg.Machine.View(func(s *state.State) { _, known = s.Members().Node(id.Name) })
		if !known {
			e.certificates.mu.Lock()
			delete(e.certificates.newest, id)
			e.certificates.mu.Unlock()
		}
	}
}
