package testbed

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// CA is an authority whose errors fail the test.
type CA struct {
	*identity.Authority
	// Lifetime is that of the certificates that are issued from now on.
	Lifetime time.Duration

	t testing.TB
}

// NewCA returns a new CA.
func NewCA(t testing.TB) *CA {
	t.Helper()
	a, err := identity.NewAuthority("test", 365*24*time.Hour)
	must(t, err)
	return CAOf(t, a)
}

// CAOf returns an existing authority as a CA.
func CAOf(t testing.TB, a *identity.Authority) *CA {
	return &CA{Authority: a, Lifetime: 300 * 24 * time.Hour, t: t}
}

// Issue returns a certificate for a URI such as "gulm://farm7/admin/alice", also for another cluster than the CA's.
// The functions in malform turn it into one that the authority would never issue.
func (ca *CA) Issue(uri string, malform ...func(*x509.Certificate)) tls.Certificate {
	ca.t.Helper()
	name, err := url.Parse(uri)
	must(ca.t, err)
	id, err := identity.Parse(name.Host, strings.TrimPrefix(name.Path, "/"))
	must(ca.t, err)
	key, err := identity.NewKey()
	must(ca.t, err)
	leaf, err := ca.Authority.Issue(id, key.Public(), ca.Lifetime)
	must(ca.t, err)
	if len(malform) > 0 {
		for _, change := range malform {
			change(leaf)
		}
		leaf = ca.signAgain(leaf)
	}
	return tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
}

func (ca *CA) signAgain(leaf *x509.Certificate) *x509.Certificate {
	ca.t.Helper()
	keys, err := ca.KeyFile()
	must(ca.t, err)
	read, err := identity.ParsePEM(keys)
	must(ca.t, err)
	der, err := x509.CreateCertificate(rand.Reader, leaf, ca.Newest(), leaf.PublicKey, read.Keys[0])
	must(ca.t, err)
	signed, err := x509.ParseCertificate(der)
	must(ca.t, err)
	return signed
}

// Pool returns a pool with the CA's certificate.
func (ca *CA) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(ca.Newest())
	return pool
}

// Dialer returns the TLS configuration of a client that presents pair and accepts every certificate of the CA.
func (ca *CA) Dialer(pair tls.Certificate) *tls.Config {
	roots := ca.Pool()
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, RootCAs: roots,
		InsecureSkipVerify: true, // host names do not matter; the chain is checked below
		VerifyConnection: func(s tls.ConnectionState) error {
			_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
			return err
		},
	}
}

// TempFiles returns the names of three files in a new temporary directory.
func TempFiles(t testing.TB) identity.Files {
	dir := t.TempDir()
	return identity.Files{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "cert.key"), CA: filepath.Join(dir, "ca.pem")}
}

// WriteCertificate replaces a certificate, its key and the CA file, each atomically.
func WriteCertificate(t testing.TB, files identity.Files, pair tls.Certificate, trusted ...*CA) {
	t.Helper()
	key, err := identity.EncodeKey(pair.PrivateKey.(crypto.Signer))
	must(t, err)
	replace(t, files.Cert, identity.EncodeCertificate(pair.Leaf))
	replace(t, files.Key, key)
	WriteCA(t, files.CA, trusted...)
}

// WriteCA atomically replaces a CA file with the certificates and revocation lists of these CAs.
func WriteCA(t testing.TB, path string, trusted ...*CA) {
	t.Helper()
	var text []byte
	for _, ca := range trusted {
		text = append(text, ca.CAFile()...)
	}
	replace(t, path, text)
}

func replace(t testing.TB, path string, data []byte) {
	t.Helper()
	must(t, host.ReplaceFile(path, data))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
