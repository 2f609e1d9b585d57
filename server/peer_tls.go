package server

import (
	"context"
	"crypto/x509"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc/credentials"

	"lock_gulmd/proto/identity"
)

// dialedConns has the open TLS connections that this server has made to the client ports of others. A handshake checks
// certificates only once, and these connections last. The zero value is ready.
type dialedConns struct {
	mu   sync.Mutex
	open map[*dialedConn]struct{}
}

// dialedConn is a connection below TLS, with the certificate chains of both ends.
type dialedConn struct {
	net.Conn
	all       *dialedConns
	own, peer []*x509.Certificate
}

// Close closes the connection and forgets it.
func (c *dialedConn) Close() error {
	c.all.mu.Lock()
	delete(c.all.open, c)
	c.all.mu.Unlock()
	return c.Conn.Close()
}

// closeRevoked closes the connections to revoked servers, and those on which this server has shown a certificate that was
// revoked and replaced since: the other end rejects every call on them. gRPC then connects again.
func (d *dialedConns) closeRevoked(now *identity.Credentials) {
	var revoked []*dialedConn
	d.mu.Lock()
	for c := range d.open {
		replaced := now.RevokedIn(c.own) != nil && !slices.EqualFunc(c.own, now.Chain(), (*x509.Certificate).Equal)
		if replaced || now.RevokedIn(c.peer) != nil {
			revoked = append(revoked, c)
		}
	}
	d.mu.Unlock()
	for _, c := range revoked {
		_ = c.Close() // gRPC may have closed it meanwhile
	}
}

// trackedTLS adds the connections that it secures to dialedConns.
type trackedTLS struct {
	credentials.TransportCredentials
	all     *dialedConns
	current func() *identity.Credentials
}

// ClientHandshake implements credentials.TransportCredentials.
func (t trackedTLS) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c := &dialedConn{Conn: raw, all: t.all, own: t.current().Chain()}
	conn, info, err := t.TransportCredentials.ClientHandshake(ctx, authority, c)
	if err != nil {
		return nil, nil, err
	}
	c.peer = info.(credentials.TLSInfo).State.PeerCertificates
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if t.all.open == nil {
		t.all.open = map[*dialedConn]struct{}{}
	}
	t.all.open[c] = struct{}{}
	return conn, info, nil
}

// Clone implements credentials.TransportCredentials.
func (t trackedTLS) Clone() credentials.TransportCredentials {
	return trackedTLS{t.TransportCredentials.Clone(), t.all, t.current}
}
