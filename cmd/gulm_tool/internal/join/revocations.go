package join

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"

	"lock_gulmd/proto/identity"
)

const adviceMerge = `copy this machine's ca.pem to FILE, and run "gulm_tool cert revoke --from FILE" in the operator's directory`

// keepRevocations adds to the plan's CA file the installed lists with entries that it lacks, so that two copies of the
// operator's directory can each revoke something. It rejects a bundle that is merely older.
func (p *plan) keepRevocations(path string, installed *identity.Authorities) (err error) {
	offered := serials(p.cas.Lists...)
	var kept []byte
	for _, list := range installed.Lists {
		// A CA that is dropped takes its certificates with it, but not the revoked names.
		dropped := !slices.ContainsFunc(p.cas.CAs, func(ca *x509.Certificate) bool { return list.CheckSignatureFrom(ca) == nil })
		if !slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
			return !offered[e.SerialNumber.String()] && (!dropped || identity.IsNameRevocation(e.SerialNumber))
		}) {
			continue
		}
		if dropped || !p.revokesMoreThan(list, installed) {
			return reject("use the current bundle, or "+adviceMerge, "the bundle is older than %s: it would undo a revocation", path)
		}
		kept = append(kept, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list.Raw})...)
	}
	if kept == nil {
		return nil
	}
	fmt.Fprintf(p.warnings, "warning: %s keeps revocations that the bundle lacks: %s\n", path, adviceMerge)
	p.caFile = slices.Concat(p.caFile, kept)
	p.cas, err = identity.ParseAuthorities(p.caFile)
	return err
}

// revokesMoreThan reports whether the bundle has a revocation that an installed list lacks. Those in the installed lists of
// other CAs do not count.
func (p *plan) revokesMoreThan(list *x509.RevocationList, installed *identity.Authorities) bool {
	known := slices.DeleteFunc(slices.Clone(installed.Lists), func(other *x509.RevocationList) bool {
		return other != list && slices.Equal(other.AuthorityKeyId, list.AuthorityKeyId)
	})
	return len(serials(slices.Concat(known, p.cas.Lists)...)) > len(serials(known...))
}

func serials(lists ...*x509.RevocationList) map[string]bool {
	all := map[string]bool{}
	for _, list := range lists {
		for _, entry := range list.RevokedCertificateEntries {
			all[entry.SerialNumber.String()] = true
		}
	}
	return all
}
