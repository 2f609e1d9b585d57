package lockserver

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/identity"
)

// openCerts reads this server's certificate, its key and the cluster's CAs. The error lists all their
// faults. It is a lateError if the certificate is valid at another time only: the clock may be wrong still,
// or the certificate be renewed soon.
func openCerts(s *Settings, cluster *ccs.Config, name string) (*identity.Source, error) {
	self := identity.ID{Cluster: cluster.Name, Role: identity.Server, Name: name}
	source, err := identity.Open(identity.Files{Cert: s.TLSCert, Key: s.TLSKey, CA: s.TLSCA}, func(c *identity.Credentials) error {
		if c.ID != self {
			return fmt.Errorf("tls_cert: %s: certificate is for %q: this server needs one with the URI %s", s.TLSCert, c.ID.URI(), self.URI())
		}
		if err := c.Check(x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth); err != nil {
			return fmt.Errorf("tls_cert: %s: %w", s.TLSCert, err)
		}
		return nil
	})
	if notNow := (*identity.NotNowError)(nil); errors.As(err, &notNow) {
		err = lateError{err}
	}
	return source, err
}

// raftTLS returns the TLS settings for connections between servers, nil in development mode: each side must be
// a lock server of this cluster. Whether it takes part is decided by the servers' own handshake, which knows
// those that were added or removed since this server has started.
func (c *configuration) raftTLS() (listening, dialing *tls.Config) {
	if c.certs == nil {
		return nil, nil
	}
	accept := func(id identity.ID) error {
		if id.Cluster != c.cluster.Name || id.Role != identity.Server {
			return fmt.Errorf("certificate of %s does not belong to a lock server of cluster %q", id, c.cluster.Name)
		}
		return nil
	}
	return identity.Listening(c.certs.Current, accept), identity.Dialing(c.certs.Current, accept)
}
