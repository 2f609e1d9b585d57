package identity

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"slices"
	"time"
)

// clockSkew is how long before the present a certificate begins, since clocks differ.
const clockSkew = time.Hour

// Authority is the CA of a cluster, with earlier ones while they are being replaced. Use New or Parse.
type Authority struct {
	// Cluster is the cluster's name.
	Cluster string

	cas   []ca // the newest first, which signs
	lists []*x509.RevocationList
}

// ca is one CA; key is nil if it is not at hand.
type ca struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// NewAuthority returns an authority with a new CA.
func NewAuthority(cluster string, valid time.Duration) (*Authority, error) {
	if _, err := Parse(cluster, "node/x"); err != nil {
		return nil, fmt.Errorf("%q cannot be the name of a cluster in certificates: use letters, digits, -, . and _", cluster)
	}
	a := &Authority{Cluster: cluster}
	return a, a.Replace(valid)
}

// ParseAuthority reads an authority from its two files.
func ParseAuthority(caFile, keyFile []byte) (*Authority, error) {
	read, err := ParseAuthorities(caFile)
	if err != nil {
		return nil, fmt.Errorf("the CA file %w", err)
	}
	keys, err := ParsePEM(keyFile)
	if err != nil {
		return nil, fmt.Errorf("the file of CA keys %w", err)
	}

	a := &Authority{lists: read.Lists}
	for _, cert := range read.CAs {
		if cluster := ClusterOf(cert); a.Cluster == "" {
			a.Cluster = cluster
		}
		c := ca{cert: cert}
		for _, key := range keys.Keys {
			if public, ok := key.Public().(*ecdsa.PublicKey); ok && public.Equal(cert.PublicKey) {
				c.key = key
			}
		}
		a.cas = append(a.cas, c)
	}
	if a.Cluster == "" {
		return nil, errors.New("the CA was not made by gulm_tool cert init: use the tools that made it")
	}
	if a.cas[0].key == nil {
		return nil, errors.New("the newest CA has no key among the CA keys")
	}
	return a, nil
}

// ClusterOf returns the cluster of a CA that New has made, "" for others.
func ClusterOf(cert *x509.Certificate) string {
	if !cert.IsCA || len(cert.URIs) != 1 || cert.URIs[0].Scheme != "gulm" || cert.URIs[0].Path != "" {
		return ""
	}
	return cert.URIs[0].Host
}

// CAFile returns the CAs and their revocation lists.
func (a *Authority) CAFile() []byte {
	var out bytes.Buffer
	for _, c := range a.cas {
		out.Write(EncodeCertificate(c.cert))
	}
	for _, list := range a.lists {
		_ = pem.Encode(&out, &pem.Block{Type: "X509 CRL", Bytes: list.Raw}) // a buffer takes all
	}
	return out.Bytes()
}

// KeyFile returns the keys of the CAs.
func (a *Authority) KeyFile() ([]byte, error) {
	var out []byte
	for _, c := range a.cas {
		if c.key == nil {
			continue
		}
		text, err := EncodeKey(c.key)
		if err != nil {
			return nil, err
		}
		out = append(out, text...)
	}
	return out, nil
}

// EncodeCertificate returns a certificate in PEM form.
func EncodeCertificate(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
}

// EncodeKey returns a key in PEM form.
func EncodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// NewKey returns a new key.
func NewKey() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// Newest returns the certificate of the CA that signs.
func (a *Authority) Newest() *x509.Certificate { return a.cas[0].cert }

// Replace adds a new CA, which signs from now on. The certificates of the earlier ones still count, until
// DropEarlier.
func (a *Authority) Replace(valid time.Duration) error {
	key, err := NewKey()
	if err != nil {
		return err
	}
	cert, err := sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: a.Cluster + " CA"}, URIs: []*url.URL{{Scheme: "gulm", Host: a.Cluster}},
		NotAfter: time.Now().Add(valid), IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}, ca{key: key}, key.Public())
	if err != nil {
		return err
	}
	a.cas = slices.Insert(a.cas, 0, ca{cert, key})
	return nil
}

// HasEarlier reports whether there is a CA besides the newest.
func (a *Authority) HasEarlier() bool { return len(a.cas) > 1 }

// DropEarlier removes all CAs but the newest, so that their certificates do not count any more. Their lists go too: keep
// revoked names with MergeRevocations.
func (a *Authority) DropEarlier() {
	newest := a.cas[0].cert
	a.cas = a.cas[:1]
	a.lists = slices.DeleteFunc(a.lists, func(list *x509.RevocationList) bool { return list.CheckSignatureFrom(newest) != nil })
}

// serverName is the DNS name by which standard TLS clients verify a lock server. It is the same everywhere, so it outlasts any
// address: the CA already tells clusters apart. It gives no role.
const serverName = "lock-server.gulm.internal"

// Issue returns a certificate for a key. It does not outlive the CA. The revocations of its name so far do not apply to it, so
// the key must not be that of a revoked certificate.
func (a *Authority) Issue(id ID, key crypto.PublicKey, valid time.Duration) (*x509.Certificate, error) {
	uri, err := url.Parse(id.URI())
	if err != nil {
		return nil, err
	}
	signer := a.cas[0]
	ends := time.Now().Add(valid)
	if last := signer.cert.NotAfter; ends.After(last) {
		ends = last
	}
	if !ends.After(time.Now()) {
		return nil, errors.New("the CA has expired: rotate it with gulm_tool cert renew ca")
	}
	known, err := ParseAuthorities(a.CAFile())
	if err != nil {
		return nil, err
	}
	uses := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	var names []string
	if id.Role == Server {
		uses = append(uses, x509.ExtKeyUsageServerAuth)
		names = []string{serverName}
	}
	return sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: id.String(), OrganizationalUnit: known.Citations(id)}, URIs: []*url.URL{uri}, NotAfter: ends,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: uses, DNSNames: names,
	}, signer, key)
}

// sign completes and signs a certificate; a signer without a certificate signs its own.
func sign(template *x509.Certificate, signer ca, key crypto.PublicKey) (*x509.Certificate, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 126))
	if err != nil {
		return nil, err
	}
	template.SerialNumber = serial.Add(serial, big.NewInt(1))
	template.NotBefore = time.Now().Add(-clockSkew)
	if signer.cert == nil {
		signer.cert = template
	}
	der, err := x509.CreateCertificate(rand.Reader, template, signer.cert, key, signer.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// Revoke adds a certificate to the revocation list of its CA. It does nothing if the certificate is revoked, or
// its CA does not count any more.
func (a *Authority) Revoke(cert *x509.Certificate) error {
	for _, c := range a.cas {
		if cert.CheckSignatureFrom(c.cert) != nil {
			continue
		}
		if c.key == nil {
			return fmt.Errorf("the key of the CA that has signed the certificate of %s is not among the CA keys", cert.Subject.CommonName)
		}
		return a.revoke(c, cert.SerialNumber)
	}
	return nil
}

// RevokeName revokes every certificate of a name, also those that a copy of the authority issues later without knowing of this.
func (a *Authority) RevokeName(id ID) error {
	return a.revoke(a.cas[0], NewNameRevocation(id))
}

// MergeRevocations adds the revocations of a CA file to the list of the newest CA. The file must share a CA with the authority.
func (a *Authority) MergeRevocations(caFile []byte) error {
	other, err := ParseAuthorities(caFile)
	if err != nil {
		return fmt.Errorf("the CA file %w", err)
	}
	if !slices.ContainsFunc(a.cas, func(c ca) bool { return slices.ContainsFunc(other.CAs, c.cert.Equal) }) {
		return errors.New("the file has none of this cluster's CAs")
	}
	// All CAs of a cluster have the same subject, so the list of one applies to the certificates of all.
	return a.revoke(a.cas[0], serials(other.Lists)...)
}

func serials(lists []*x509.RevocationList) (all []*big.Int) {
	for _, list := range lists {
		for _, entry := range list.RevokedCertificateEntries {
			all = append(all, entry.SerialNumber)
		}
	}
	return all
}

// revoke adds serial numbers to the list of a CA, unless it has them.
func (a *Authority) revoke(c ca, numbers ...*big.Int) error {
	next := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now().Add(-clockSkew), NextUpdate: c.cert.NotAfter}
	at := slices.IndexFunc(a.lists, func(list *x509.RevocationList) bool { return list.CheckSignatureFrom(c.cert) == nil })
	if at >= 0 {
		next.Number.Add(a.lists[at].Number, next.Number)
		next.RevokedCertificateEntries = slices.Clip(a.lists[at].RevokedCertificateEntries)
	}
	before := len(next.RevokedCertificateEntries)
	for _, n := range numbers {
		if !slices.ContainsFunc(next.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(n) == 0 }) {
			next.RevokedCertificateEntries = append(next.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: n, RevocationTime: time.Now()})
		}
	}
	if len(next.RevokedCertificateEntries) == before {
		return nil
	}

	der, err := x509.CreateRevocationList(rand.Reader, next, c.cert, c.key)
	if err != nil {
		return err
	}
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return err
	}
	if at >= 0 {
		a.lists[at] = list
	} else {
		a.lists = append(a.lists, list)
	}
	return nil
}
