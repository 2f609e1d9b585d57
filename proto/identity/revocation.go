package identity

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"slices"
	"strings"
)

// A name is revoked by an entry in a revocation list whose serial number is namePrefix, a hash of the name, and random
// bytes. It revokes every certificate of that name, from any CA, that does not cite it. Only a CA directory that knows of
// the revocation can cite it, so no dates are compared.
//
// Earlier releases take the entry for the serial number of some certificate. They keep it when they rewrite the list and
// reject a bundle without it, neither of which they would do for an extension.
const (
	namePrefix = "gulm"
	// nameKeySize covers the prefix and the hash. nameSerialSize is the maximum of RFC 5280.
	nameKeySize, nameSerialSize = 14, 20
)

func nameKey(id ID) string {
	hash := sha256.Sum256([]byte(id.URI()))
	return (namePrefix + string(hash[:]))[:nameKeySize]
}

// NewNameRevocation returns a serial number that, in a revocation list, revokes all certificates of a name.
func NewNameRevocation(id ID) *big.Int {
	serial := make([]byte, nameSerialSize)
	_, _ = rand.Read(serial) // it never fails
	copy(serial, nameKey(id))
	return new(big.Int).SetBytes(serial)
}

// IsNameRevocation reports whether a serial number is one of NewNameRevocation.
func IsNameRevocation(serial *big.Int) bool {
	b := serial.Bytes()
	return len(b) == nameSerialSize && strings.HasPrefix(string(b), namePrefix)
}

// WithLists returns the same CAs with other revocation lists. The caller has checked their signatures.
func (a *Authorities) WithLists(lists []*x509.RevocationList) *Authorities {
	out := &Authorities{Roots: a.Roots, CAs: a.CAs, Lists: lists, revoked: map[string]bool{}, names: map[string][]string{}}
	for _, list := range lists {
		issuer := a.issuerOf(list)
		for _, entry := range list.RevokedCertificateEntries {
			out.addRevocation(issuer, entry.SerialNumber)
		}
	}
	out.revokedCAs = out.findRevokedCAs()
	return out
}

// issuerOf returns the name that the certificates of a list have as their issuer. Some tools encode it in the list with other
// string types than the CA has.
func (a *Authorities) issuerOf(list *x509.RevocationList) []byte {
	if !slices.ContainsFunc(a.CAs, func(ca *x509.Certificate) bool { return bytes.Equal(ca.RawSubject, list.RawIssuer) }) {
		if ca := a.signer(list); ca != nil {
			return ca.RawSubject
		}
	}
	return list.RawIssuer
}

// isIndirect reports whether a list has entries for the certificates of another CA than its own (RFC 5280, 5.3.3).
func isIndirect(list *x509.RevocationList) bool {
	certificateIssuer := asn1.ObjectIdentifier{2, 5, 29, 29}
	return slices.ContainsFunc(list.RevokedCertificateEntries, func(entry x509.RevocationListEntry) bool {
		return slices.ContainsFunc(entry.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(certificateIssuer) })
	})
}

// WithRevocationsOf adds the lists that can be recognized in a rejected CA file, if one of the CAs in use has signed them. So a
// fault in that file grants nothing, and does not keep a revoked key valid either. The result is c if nothing is new.
func (c *Credentials) WithRevocationsOf(rejected *PEM) *Credentials {
	lists := slices.Clip(c.Lists)
	for _, list := range rejected.Lists {
		if !hasList(lists, list) && c.signer(list) != nil {
			lists = append(lists, list)
		}
	}
	if len(lists) == len(c.Lists) {
		return c
	}
	return &Credentials{ID: c.ID, Pair: c.Pair, Authorities: c.WithLists(lists)}
}

// addRevocation records an entry of a list.
func (a *Authorities) addRevocation(issuer []byte, serial *big.Int) {
	a.revoked[string(issuer)+serial.String()] = true
	if IsNameRevocation(serial) {
		key := string(serial.Bytes()[:nameKeySize])
		a.names[key] = append(a.names[key], "after revocation "+serial.Text(16)[2*nameKeySize:])
	}
}

// Citations returns the organizational units that the subject of a certificate needs, one for each revocation of its name.
func (a *Authorities) Citations(id ID) []string {
	return slices.Compact(slices.Sorted(slices.Values(a.names[nameKey(id)])))
}

// Revoked reports whether a certificate is revoked, by its serial number or by its name. RevokedIn covers its CAs too.
func (a *Authorities) Revoked(cert *x509.Certificate) bool {
	return a.revoked[string(cert.RawIssuer)+cert.SerialNumber.String()] || len(a.names) > 0 && a.revokedByName(cert)
}

func (a *Authorities) revokedByName(cert *x509.Certificate) bool {
	id, err := Of(cert)
	return err == nil && slices.ContainsFunc(a.names[nameKey(id)], func(citation string) bool {
		return !slices.Contains(cert.Subject.OrganizationalUnit, citation)
	})
}
