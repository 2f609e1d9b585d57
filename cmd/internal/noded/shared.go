package noded

import (
	"context"
	"io"
	"net"
	"time"

	"google.golang.org/grpc/credentials"

	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
)

// sharedSocket lets a socket serve the line protocol beside gRPC, so that access, confinement and limits are the same for both. It is the
// handshake of gRPC's server, and takes the connections away that do not begin like HTTP/2. No request of that protocol begins with P.
type sharedSocket struct {
	credentials.TransportCredentials
	all *listeners
}

// ServerHandshake implements credentials.TransportCredentials.
func (s sharedSocket) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, who, err := s.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	// gRPC's Stop waits for handshakes, so a caller that sends nothing would delay a restart until the node is fenced.
	c := &peeked{Conn: conn, first: make([]byte, 1), keep: context.AfterFunc(s.all.ctx, func() { _ = conn.Close() })}
	if _, err := io.ReadFull(conn, c.first); err != nil {
		_ = c.Close()
		return nil, nil, err
	}
	caller, isKnown := who.(programs.Caller)
	if c.first[0] == 'P' || !isKnown {
		return c, who, nil
	}
	_ = conn.SetDeadline(time.Time{}) // that of the handshake; a failure shows in the next read
	s.all.running.Go(func() { s.all.lines.Serve(c, caller, proc.RefusalOf(conn)) })
	return nil, nil, credentials.ErrConnDispatched
}

// Clone implements credentials.TransportCredentials.
func (s sharedSocket) Clone() credentials.TransportCredentials { return s }

// peeked is a connection whose first byte has been read.
type peeked struct {
	net.Conn
	first []byte
	// keep prevents its end with the sockets.
	keep func() bool
}

func (c *peeked) Read(p []byte) (int, error) {
	if n := copy(p, c.first); n > 0 {
		c.first = nil
		return n, nil
	}
	return c.Conn.Read(p)
}

func (c *peeked) Close() error {
	c.keep()
	return c.Conn.Close()
}
