package identity_test

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"net/url"
	"strings"
	"testing"
	"time"

	"lock_gulmd/proto/identity"
)

// issuer is a certificate of a site's own CA, with its key.
type issuer struct {
	*x509.Certificate
	t   *testing.T
	key crypto.Signer
	// age is how much earlier than usual the certificates that it issues begin, and early how much earlier they end.
	age, early time.Duration
}

// issue returns a CA, or for a name ROLE/NAME that certificate. key may be nil. An issuer without a certificate signs its own.
func (by issuer) issue(name string, serial int64, key crypto.Signer) issuer {
	var err error
	if key == nil {
		key, err = identity.NewKey()
		must(by.t, err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name},
		NotBefore: time.Now().Add(-time.Hour - by.age), NotAfter: time.Now().Add(time.Hour - by.early),
	}
	if strings.Contains(name, "/") {
		template.URIs = []*url.URL{{Scheme: "gulm", Host: "farm7", Path: "/" + name}}
	} else {
		template.IsCA, template.BasicConstraintsValid, template.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	}
	if by.Certificate == nil {
		by.Certificate, by.key = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, by.Certificate, key.Public(), by.key)
	must(by.t, err)
	cert, err := x509.ParseCertificate(der)
	must(by.t, err)
	return issuer{Certificate: cert, t: by.t, key: key}
}

func (by issuer) revoke(gone issuer, extensions ...pkix.Extension) string {
	entries := []x509.RevocationListEntry{{SerialNumber: gone.SerialNumber, RevocationTime: time.Now(), ExtraExtensions: extensions}}
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), RevokedCertificateEntries: entries}, by.Certificate, by.key)
	must(by.t, err)
	return block("X509 CRL", der)
}

func fileOf(all ...issuer) (text string) {
	for _, one := range all {
		text += block("CERTIFICATE", one.Raw)
	}
	return text
}

func TestRevocation_CoversTheWholeChain(t *testing.T) {
	root := issuer{t: t}.issue("root", 1, nil)
	upper, other := root.issue("upper", 2, nil), root.issue("other", 3, nil)
	lower, again := upper.issue("lower", 4, nil), root.issue("upper", 5, upper.key)
	leaf, twin := lower.issue("server/lk1", 6, nil), root.issue("server/lk2", 1, nil)
	recoded := root
	recoded.Certificate = new(*root.Certificate)
	var err error
	recoded.RawSubject, err = asn1.Marshal(pkix.RDNSequence{{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: asn1.RawValue{Tag: asn1.TagUTF8String, Bytes: []byte("root")}}}})
	must(t, err)

	for name, c := range map[string]struct {
		file    string
		shown   []issuer
		revoked bool
	}{
		"no list":                        {fileOf(root), []issuer{leaf, lower, upper}, false},
		"another CA":                     {fileOf(root, other) + root.revoke(other), []issuer{leaf, lower, upper}, false},
		"shown":                          {fileOf(root) + root.revoke(upper), []issuer{leaf, lower, upper}, true},
		"in the file":                    {fileOf(root, upper) + root.revoke(upper), []issuer{leaf, lower}, true},
		"above one in the file":          {fileOf(lower, upper, root) + root.revoke(upper), []issuer{leaf}, true},
		"in the file and shown":          {fileOf(lower, upper, root) + root.revoke(upper), []issuer{leaf, lower, upper}, true},
		"by an intermediate CA":          {fileOf(upper) + upper.revoke(lower), []issuer{leaf, lower}, true},
		"certified again":                {fileOf(root, upper, again, lower) + root.revoke(upper), []issuer{leaf}, false},
		"certified again, and shown":     {fileOf(root) + root.revoke(upper), []issuer{leaf, lower, upper, again}, false},
		"certified again by itself":      {fileOf(root, upper) + root.revoke(upper), []issuer{leaf, lower, issuer{t: t}.issue("upper", 7, upper.key)}, true},
		"the root's serial number":       {fileOf(root) + root.revoke(twin), []issuer{leaf, lower, upper, root}, false},
		"the issuer in another encoding": {fileOf(root) + recoded.revoke(twin), []issuer{twin}, true},
	} {
		a, err := identity.ParseAuthorities([]byte(c.file))
		must(t, err)
		pair, err := identity.ParsePair([]byte(fileOf(c.shown...)), (&identity.PEM{Keys: []crypto.Signer{c.shown[0].key}}).EncodeKeys())
		must(t, err)
		own := &identity.Credentials{ID: identity.ID{Cluster: "farm7"}, Pair: pair, Authorities: a}
		_, asPeer := own.Verify(tls.ConnectionState{PeerCertificates: own.Chain()})
		for _, err := range []error{asPeer, checkServer(own)} {
			if (err != nil) != c.revoked || err != nil && !strings.Contains(err.Error(), "is revoked") {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

// A list omits expired certificates, so the one that a CA had before its renewal is no way around its revocation.
func TestRevocation_OtherPathMustNotHaveExpired(t *testing.T) {
	const day = 24 * time.Hour
	root := issuer{t: t, age: 9 * day}.issue("root", 1, nil)
	root.age = 8 * day
	ca := root.issue("issuing", 2, nil)
	valid := root.issue("issuing", 3, ca.key)
	root.early = 4 * day
	expired := root.issue("issuing", 4, ca.key)
	a, err := identity.ParseAuthorities([]byte(fileOf(root) + root.revoke(ca)))
	must(t, err)

	ca.age = 7 * day
	for _, ca.early = range []time.Duration{0, day} { // a connection outlasts its certificate
		leaf := ca.issue("admin/a", 5, nil)
		if a.RevokedIn([]*x509.Certificate{leaf.Certificate, ca.Certificate, expired.Certificate}) == nil {
			t.Errorf("until %v: an expired certificate of the CA undoes its revocation", leaf.NotAfter)
		}
		if a.RevokedIn([]*x509.Certificate{leaf.Certificate, ca.Certificate, valid.Certificate}) != nil {
			t.Errorf("until %v: a valid certificate of the CA does not count", leaf.NotAfter)
		}
	}
}

func TestParseAuthorities_IndirectList(t *testing.T) {
	root := issuer{t: t}.issue("root", 1, nil)
	list := root.revoke(root.issue("admin/gone", 2, nil), pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 29}, Critical: true, Value: []byte{0x30, 0}})
	if _, err := identity.ParseAuthorities([]byte(fileOf(root) + list)); err == nil || !strings.Contains(err.Error(), "an indirect revocation list") {
		t.Error(err)
	}
}

func TestLeaf_NamesTheFault(t *testing.T) {
	root := issuer{t: t}.issue("root", 1, nil)
	leaf := root.issue("server/lk1", 2, nil)
	for file, want := range map[string]string{
		fileOf(leaf, root): "", fileOf(root, leaf): "put the certificate of server/lk1 first", fileOf(root): "exactly one gulm:// name", "": "holds no certificate",
	} {
		read, err := identity.ParsePEM([]byte(file))
		must(t, err)
		if _, _, err := read.Leaf(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
