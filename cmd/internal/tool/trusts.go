package tool

import (
	"crypto/x509"
	"slices"

	"lock_gulmd/proto/identity"
)

// UsesTLS reports whether the lock servers are called with a certificate.
func (c *Cluster) UsesTLS() bool { return c.credential != nil }

// Trusts reports whether a CA file, made for the named cluster, belongs to this cluster and not to another one of the
// same name: it shares a CA with the credentials in use.
func (c *Cluster) Trusts(cluster, caFile string) bool {
	theirs, err := identity.ReadPEM(caFile)
	if err != nil || c.credential == nil || c.Name != cluster {
		return false
	}
	return slices.ContainsFunc(theirs.Certificates, func(ca *x509.Certificate) bool {
		return slices.ContainsFunc(c.credential.CAs, ca.Equal)
	})
}
