package config

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"maps"
	"math/big"
	"slices"

	"lock_gulmd/proto/identity"
)

// MaxRevocationsSize bounds the bytes of the kept lists and their CAs, so that they fit into one request. That is about 20,000 entries.
const MaxRevocationsSize = 768 << 10

// The reason codes of RFC 5280 for entries that a CA removes again.
const (
	certificateHold = 6
	removeFromCRL   = 8
)

// list is a revocation list with the CA that has signed it.
type list struct {
	*x509.RevocationList
	ca *x509.Certificate
}

// signedBy returns a list with its CA, and false if none of the CAs has signed it.
func signedBy(l *x509.RevocationList, cas []*x509.Certificate) (list, bool) {
	for _, ca := range cas {
		if l.CheckSignatureFrom(ca) == nil {
			return list{l, ca}, true
		}
	}
	return list{}, false
}

// sameKey reports whether two certificates are of one CA, which may have been given a longer validity.
func sameKey(a, b *x509.Certificate) bool {
	return bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo) && bytes.Equal(a.RawSubject, b.RawSubject)
}

// key identifies what an entry revokes. A name is revoked whichever CA issues its certificates.
func (l list) key(e *x509.RevocationListEntry) string {
	if identity.IsNameRevocation(e.SerialNumber) {
		return e.SerialNumber.String()
	}
	return string(l.RawIssuer) + e.SerialNumber.String()
}

// compareAge orders the lists of one CA, alike on all servers.
func compareAge(a, b list) int {
	none := new(big.Int)
	return cmp.Or(cmp.Or(a.Number, none).Cmp(cmp.Or(b.Number, none)), a.ThisUpdate.Compare(b.ThisUpdate), bytes.Compare(a.Raw, b.Raw))
}

func isTemporary(e *x509.RevocationListEntry) bool {
	return e.ReasonCode == certificateHold || e.ReasonCode == removeFromCRL
}

// lists are those that a server keeps. The lists of one CA are in the order of compareAge. A value is never changed.
type lists []list

func (all lists) has(der []byte) bool {
	return slices.ContainsFunc(all, func(l list) bool { return bytes.Equal(l.Raw, der) })
}

func (all lists) size() (n int) {
	for _, l := range all {
		n += len(l.Raw) + len(l.ca.Raw)
	}
	return n
}

// with returns the lists and one more, without those that have become redundant. Only a list of the same CA makes another
// redundant, since a server that does not trust a new CA yet needs the list of the old one.
func (all lists) with(added list) lists {
	var others lists
	same := lists{added}
	for _, l := range all {
		if sameKey(l.ca, added.ca) {
			same = append(same, l)
		} else {
			others = append(others, l)
		}
	}
	slices.SortFunc(same, compareAge)
	return append(others, same.withoutRedundant()...)
}

// withoutRedundant returns, of the lists of one CA, the newest and those with a permanent entry that no other has.
func (all lists) withoutRedundant() (needed lists) {
	copies := map[string]int{}
	for _, l := range all {
		for key := range l.permanent() {
			copies[key]++
		}
	}
	for i, l := range all {
		keys := slices.Collect(maps.Keys(l.permanent()))
		if i == len(all)-1 || slices.ContainsFunc(keys, func(key string) bool { return copies[key] == 1 }) {
			needed = append(needed, l)
			continue
		}
		for _, key := range keys {
			copies[key]--
		}
	}
	return needed
}

// permanent returns the keys of the entries that no later list can lift.
func (l list) permanent() map[string]bool {
	keys := map[string]bool{}
	for i := range l.RevokedCertificateEntries {
		if e := &l.RevokedCertificateEntries[i]; !isTemporary(e) {
			keys[l.key(e)] = true
		}
	}
	return keys
}

// inForce returns copies of the lists with only the entries that apply on a server with these CAs. A suspension applies while
// its list is the CA's newest. A CA that was dropped takes its serial numbers with it, which its successor may use again, but
// not the revoked names.
func (all lists) inForce(cas []*x509.Certificate) (out []*x509.RevocationList) {
	for i, l := range all {
		trusted := slices.ContainsFunc(cas, func(ca *x509.Certificate) bool { return sameKey(ca, l.ca) })
		superseded := slices.ContainsFunc(all[i+1:], func(later list) bool { return sameKey(later.ca, l.ca) })
		part := *l.RevocationList
		part.RevokedCertificateEntries = slices.DeleteFunc(slices.Clone(l.RevokedCertificateEntries), func(e x509.RevocationListEntry) bool {
			lifted := superseded && isTemporary(&e)
			void := !trusted && !identity.IsNameRevocation(e.SerialNumber)
			return lifted || void
		})
		out = append(out, &part)
	}
	return out
}

// digest returns a hash of what lists revoke, however the entries are spread over them, and the number of entries.
func digest(all []*x509.RevocationList) (sum []byte, entries int) {
	keys := map[string]bool{}
	for _, l := range all {
		for i := range l.RevokedCertificateEntries {
			keys[list{RevocationList: l}.key(&l.RevokedCertificateEntries[i])] = true
		}
	}
	hash := sha256.New()
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		_, _ = fmt.Fprintf(hash, "%d:%s", len(key), key) // a hash takes all
	}
	return hash.Sum(nil), len(keys)
}
