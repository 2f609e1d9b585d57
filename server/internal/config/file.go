package config

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"

	"lock_gulmd/proto/identity"
)

// RevocationsFile is the name of the kept lists in the data directory. It has the format of a CA file, so that
// "gulm_tool cert revoke --from" reads it. Its CAs only show who signed the lists: the server trusts none for being there.
const RevocationsFile = "revocations.pem"

const (
	certificateBlock = "CERTIFICATE"
	listBlock        = "X509 CRL"
)

// encode returns the content of File, nil if there are no lists.
func encode(kept lists, trusted []*x509.Certificate) (text []byte) {
	if len(kept) == 0 {
		return nil
	}
	cas := slices.Clone(trusted)
	for _, l := range kept {
		if !slices.ContainsFunc(cas, l.ca.Equal) {
			cas = append(cas, l.ca)
		}
	}
	for _, ca := range cas {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: ca.Raw})...)
	}
	for _, l := range kept {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: listBlock, Bytes: l.Raw})...)
	}
	return text
}

// decode returns the intact lists of File, and an error if it has anything else. The trusted CAs make up for damaged ones.
func decode(text []byte, trusted []*x509.Certificate) (intact lists, err error) {
	read, err := identity.ParsePEM(text)
	cas, understood := slices.Concat(trusted, read.Certificates), read.EncodeCertificates()
	for _, l := range read.Lists {
		if signed, ok := signedBy(l, cas); ok {
			intact = append(intact, signed)
			understood = append(understood, pem.EncodeToMemory(&pem.Block{Type: listBlock, Bytes: l.Raw})...)
		}
	}
	// Only the server writes this file, so even explanatory text has taken the place of something else.
	if err != nil || len(understood) != len(text) {
		return intact, fmt.Errorf("%d of its %d bytes are damaged", max(1, len(text)-len(understood)), len(text))
	}
	return intact, nil
}

// parse reads a list in DER, and reports whether one of the CAs has signed it.
func parse(der []byte, cas []*x509.Certificate) (list, bool) {
	l, err := x509.ParseRevocationList(der)
	if err != nil {
		return list{}, false
	}
	return signedBy(l, cas)
}
