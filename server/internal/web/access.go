package web

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"

	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// Audience says who may read a page.
type Audience int

const (
	// Viewers may see the names of locks, their holders, processes and events. On a loopback address they are root, the user
	// of this process and those whom Config.MayView accepts. Elsewhere they have an observer or admin certificate.
	Viewers Audience = iota
	// Monitors are all local users on a loopback address, and Viewers elsewhere.
	Monitors
	// Public is everyone who reaches the port.
	Public
)

const missingCertificate = `This page needs a certificate of the cluster with the role observer or admin.

Issue one:                  gulm_tool cert issue observer/NAME
Pack it for the browser:    openssl pkcs12 -export -in observer-NAME.pem -inkey observer-NAME.key -out observer-NAME.p12

On a loopback address the page needs no certificate, see http_listen in lock_gulmd.toml.`

const localRejection = `This page shows locks and processes, and you may not read it: %v.

It is for the superuser, the user that runs the lock server, and the group that may use the node's socket (by default gulm).
With ssh -L, the user who logs in to the lock server counts.
/metrics, /healthz and /readyz are open to all local users.`

// authorize returns why a caller is not in the audience, "" if it is.
func (p *Port) authorize(r *http.Request, audience Audience) string {
	switch {
	case audience == Public:
		return ""
	case r.TLS != nil:
		return p.checkCertificate(r)
	case audience == Monitors:
		return ""
	}
	c := callerOf(r)
	if !c.viewer {
		if err := p.checkUser(c); err != nil {
			return fmt.Sprintf(localRejection, err)
		}
		c.viewer = true
	}
	return ""
}

func (p *Port) checkCertificate(r *http.Request) string {
	if len(r.TLS.PeerCertificates) == 0 {
		return missingCertificate
	}
	id, err := p.cfg.Credentials().Identify(*r.TLS)
	if err != nil {
		return err.Error()
	}
	if id.Role&(identity.Admin|identity.Observer) == 0 {
		return fmt.Sprintf("certificate of %s does not permit this page: it needs the role observer or admin", id)
	}
	return ""
}

// checkUser returns why the owner of the socket at the other end is no viewer. Any local user can cause its two lookups, so
// each runs for one caller at a time. They have turns of their own, so that root does not wait for a slow directory service.
func (p *Port) checkUser(c *caller) error {
	var uid uint32
	err := p.socketLookups.run(c.open, func() (err error) {
		uid, err = peerUser(c.Conn)
		return err
	})
	switch {
	case err != nil:
		return fmt.Errorf("the user of this connection is unknown, because %w", err)
	case uid == 0 || uid == uint32(os.Geteuid()):
		return nil
	case p.cfg.MayView == nil:
		return fmt.Errorf("the lock server belongs to another user than UID %d", uid)
	}
	return p.userLookups.run(c.open, func() error { return p.cfg.MayView(c.open, uid) })
}

// peerUser returns who owns the other end of a TCP connection within this network namespace.
func peerUser(conn net.Conn) (uint32, error) {
	if conn == nil {
		return 0, host.ErrNoSocket
	}
	own, ownErr := netip.ParseAddrPort(conn.LocalAddr().String())
	peer, peerErr := netip.ParseAddrPort(conn.RemoteAddr().String())
	if ownErr != nil || peerErr != nil {
		return 0, host.ErrNoSocket
	}
	for range host.SocketTries {
		socket, err := findSocket("tcp", peer, own)
		if errors.Is(err, host.ErrNoSocket) {
			// An IPv6 socket can also connect to an IPv4 address.
			socket, err = findSocket("tcp6", asIPv6(peer), asIPv6(own))
		}
		if !errors.Is(err, host.ErrNoSocket) {
			return socket.UID, err
		}
	}
	return 0, host.ErrNoSocket
}

func findSocket(table string, local, remote netip.AddrPort) (host.Socket, error) {
	f, err := os.Open("/proc/thread-self/net/" + table)
	if errors.Is(err, os.ErrNotExist) { // a kernel without IPv6
		return host.Socket{}, host.ErrNoSocket
	} else if err != nil {
		return host.Socket{}, err
	}
	defer f.Close()
	return host.FindSocket(f, local, remote)
}

func asIPv6(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom16(a.Addr().As16()), a.Port())
}

// AsOwner returns a handler for requests without a connection, which count as those of this process's user.
func (p *Port) AsOwner() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		owner := &caller{open: r.Context(), viewer: true}
		p.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, owner)))
	})
}
