package identity

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"
)

// revokesCA reports whether a list names a certificate as an issuer of others. A root is trusted for being in the file, and
// cannot be revoked: an entry with its serial number means a certificate that a careless CA has given the same one.
func (a *Authorities) revokesCA(ca *x509.Certificate) bool {
	return !bytes.Equal(ca.RawIssuer, ca.RawSubject) && a.Revoked(ca)
}

// findRevokedCAs returns the CAs of the file that are revoked, or whose issuers in the file all are.
func (a *Authorities) findRevokedCAs() (revoked []*x509.Certificate) {
	isRevoked := func(ca *x509.Certificate) bool { return slices.Contains(revoked, ca) }
	lostIssuers := func(ca *x509.Certificate) bool {
		issued := func(issuer *x509.Certificate) bool {
			return bytes.Equal(ca.RawIssuer, issuer.RawSubject) && ca.CheckSignatureFrom(issuer) == nil
		}
		return slices.ContainsFunc(revoked, issued) &&
			!slices.ContainsFunc(a.CAs, func(issuer *x509.Certificate) bool { return !isRevoked(issuer) && issued(issuer) })
	}
	for before := -1; before < len(revoked); {
		before = len(revoked)
		for _, ca := range a.CAs {
			if !isRevoked(ca) && (a.revokesCA(ca) || lostIssuers(ca)) {
				revoked = append(revoked, ca)
			}
		}
	}
	return revoked
}

// RevokedIn returns the certificate whose revocation invalidates a chain, nil if there is none. The chain is as a peer shows it: its
// own certificate, then any intermediate ones. A revoked CA counts whether the chain or the CA file has it, unless another path
// avoids it, as when a CA was certified again.
func (a *Authorities) RevokedIn(chain []*x509.Certificate) *x509.Certificate {
	if a.Revoked(chain[0]) {
		return chain[0]
	}
	suspect := a.suspectIssuer(chain)
	if suspect == nil { // every call of every caller comes here, so the usual case verifies no signature
		return nil
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, ca := range a.CAs {
		if !slices.Contains(a.revokedCAs, ca) {
			options.Roots.AddCert(ca)
		}
	}
	for _, between := range chain[1:] {
		if !a.revokesCA(between) {
			options.Intermediates.AddCert(between)
		}
	}
	// The other path must not have expired, since a list omits the certificate that a CA had before its renewal. But a
	// connection outlasts the peer's own certificate, and the clock may be behind.
	from := time.Now()
	if from.After(chain[0].NotAfter) {
		from = chain[0].NotAfter
	}
	if _, avoided := validAt(chain[0], options, slices.Concat(chain, a.CAs), from); avoided {
		return nil
	}
	return suspect
}

// suspectIssuer returns a revoked CA that a chain has or names, nil for none.
func (a *Authorities) suspectIssuer(chain []*x509.Certificate) *x509.Certificate {
	for i, cert := range chain {
		if i > 0 && a.revokesCA(cert) {
			return cert
		}
		for _, ca := range a.revokedCAs {
			if bytes.Equal(cert.RawIssuer, ca.RawSubject) {
				return ca
			}
		}
	}
	return nil
}

// Chain returns the own certificate, and the intermediate ones that are shown with it.
func (c *Credentials) Chain() []*x509.Certificate {
	chain := []*x509.Certificate{c.Pair.Leaf}
	for _, raw := range c.Pair.Certificate[1:] {
		if cert, err := x509.ParseCertificate(raw); err == nil {
			chain = append(chain, cert)
		}
	}
	return chain
}
