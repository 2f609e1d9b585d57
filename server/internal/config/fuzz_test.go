package config

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net/url"
	"slices"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/identity"
)

// fixedList is the same in each process of a fuzzer: Ed25519 signs without random numbers.
func fixedList(f *testing.F) list {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "site"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		f.Fatal(err)
	}
	ca, err := x509.ParseCertificate(der)
	if err != nil {
		f.Fatal(err)
	}
	revoked := []x509.RevocationListEntry{{SerialNumber: big.NewInt(7), RevocationTime: time.Unix(1e9, 0), ReasonCode: certificateHold}}
	der, err = x509.CreateRevocationList(nil, &x509.RevocationList{Number: big.NewInt(1), RevokedCertificateEntries: revoked}, ca, key)
	l, ok := parse(der, []*x509.Certificate{ca})
	if !ok {
		f.Fatal("the seed is not signed", err)
	}
	return l
}

// FuzzDecode reads File, which is also a CA file. It takes its input as the text, and as the content of a block in an intact one.
// The input also stands for the name in a certificate.
func FuzzDecode(f *testing.F) {
	signed := fixedList(f)
	good := encode(lists{signed}, nil)
	f.Add(good)
	f.Add(signed.Raw)
	f.Add(signed.ca.Raw)
	f.Add([]byte("gulm://farm7/node/fs01"))
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		checkName(t, string(data))
		checkFile(t, data, signed)
		damaged := slices.Concat(pem.EncodeToMemory(&pem.Block{Type: listBlock, Bytes: data}), good)
		if !checkFile(t, damaged, signed).has(signed.Raw) {
			t.Error("a block in front of an intact list hides it")
		}
	})
}

// checkFile returns the lists of a file. Only one has ever been signed.
func checkFile(t *testing.T, text []byte, signed list) lists {
	isForged := func(l *x509.RevocationList) bool {
		return !bytes.Equal(l.RawTBSRevocationList, signed.RawTBSRevocationList)
	}
	if a, err := identity.ParseAuthorities(text); err == nil && (len(a.CAs) == 0 || slices.ContainsFunc(a.Lists, isForged)) {
		t.Errorf("it is a CA file with %d CAs and the lists %v", len(a.CAs), a.Lists)
	}
	intact, _ := decode(text, nil)
	if slices.ContainsFunc(intact, func(l list) bool { return isForged(l.RevocationList) }) {
		t.Error("a changed list is accepted")
	}
	if again, err := decode(encode(intact, nil), nil); err != nil || len(again) != len(intact) {
		t.Errorf("of %d lists that are written again, %d are read: %v", len(intact), len(again), err)
	}
	return intact
}

// checkName requires that a name has one spelling: another one would escape its revocation.
func checkName(t *testing.T, text string) {
	uri, err := url.Parse(text)
	if err != nil {
		return
	}
	id, err := identity.Of(&x509.Certificate{URIs: []*url.URL{uri}})
	if err != nil {
		return
	}
	if again, err := identity.Parse(id.Cluster, id.String()); err != nil || again != id || id.URI() != uri.String() {
		t.Errorf("it names %+v, which is read again as %+v, %v", id, again, err)
	}
}
