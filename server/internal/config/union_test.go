//go:build e2e

package config

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"testing"

	"lock_gulmd/proto/identity"
)

// renamed returns a CA with the same key and another subject.
func (ca *ownCA) renamed() *ownCA {
	template := *ca.cert
	template.RawSubject, template.Subject = nil, pkix.Name{CommonName: "other site"}
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, ca.key.Public(), ca.key)
	must(ca.t, err)
	cert, err := x509.ParseCertificate(der)
	must(ca.t, err)
	return &ownCA{ca.t, cert, ca.key}
}

func TestKeeper_LaterListsLiftOnlyTemporaryEntries(t *testing.T) {
	ca, other := newCA(t), newCA(t)
	because := func(number int64, reason int) []byte { return ca.sign(number, revocationsEntry(big.NewInt(2), reason)) }
	for name, c := range map[string]struct {
		lists [][]byte
		want  []int64
	}{
		"list of another CA":         {[][]byte{ca.list(1, 2), other.list(2, 3)}, []int64{2, 3}},
		"in two outdated lists":      {[][]byte{ca.list(1, 2), ca.list(3), ca.list(2, 2)}, []int64{2}},
		"suspended after revocation": {[][]byte{ca.list(1, 2), because(2, certificateHold), ca.list(3)}, []int64{2}},
		"end of a suspension":        {[][]byte{because(1, removeFromCRL), ca.list(2)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t, append(ca.file(), other.file()...))
			if got := s.Learn("lk2", c.lists); !bytes.Equal(got.Digest, s.Known().Digest) {
				t.Error("the answer to the peer lacks its lists")
			}
			s.want(c.want...)
		})
	}
}

func TestKeeper_DroppedCAWithTheSameKeyTakesItsSerialNumbersAlong(t *testing.T) {
	old := newCA(t)
	s := newServer(t, old.file(old.list(1, 2)))
	s.want(2)
	if s.install(old.renamed().file()); s.Known().Entries != 0 {
		t.Errorf("%d entries are in force", s.Known().Entries)
	}
}

// Equal digests tell a server that it lacks nothing.
func TestDigest_TellsIssuersApartExceptForNames(t *testing.T) {
	first, second := newCA(t), newCA(t).renamed()
	name := identity.NewNameRevocation(identity.ID{Cluster: "farm", Role: identity.Node, Name: "n1"})
	for serial, equal := range map[*big.Int]bool{big.NewInt(2): false, name: true} {
		of := func(ca *ownCA) []byte {
			return newServer(t, ca.file(ca.sign(1, revocationsEntry(serial, 0)))).Known().Digest
		}
		if got := bytes.Equal(of(first), of(second)); got != equal {
			t.Errorf("entry %v: the digests are equal: %v", serial, got)
		}
	}
}

func TestKeeper_StoredListWithABadSignatureIsDamage(t *testing.T) {
	ca := newCA(t)
	altered := ca.list(2, 3)
	altered[len(altered)-1] ^= 1
	s := newServer(t, ca.file())
	s.content = ca.file(ca.list(1, 2), altered)
	s.open()
	s.want(2)
	s.wantFault("damaged")
}
