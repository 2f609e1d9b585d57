package join

import (
	"crypto/x509"
	"encoding/pem"
	"slices"

	"lock_gulmd/proto/identity"
)

const adviceMerge = `copy this machine's ca.pem to FILE, and run "gulm_tool cert revoke --from FILE" in the operator's directory`

// keepRevocations adds to the plan's CA file the installed lists with entries that it lacks, so that two copies of the
// operator's directory can each revoke something. It rejects a bundle that is merely older.
func (p *plan) keepRevocations(path string, installed *identity.Authorities) (err error) {
	offered := serials(p.cas.Lists...)
	p.revokes = p.revokesMoreThan(installed.Lists...)
	var kept []byte
	for _, list := range installed.Lists {
		// A CA that is dropped takes its certificates with it, but not the revoked names.
		dropped := !slices.ContainsFunc(p.cas.CAs, func(ca *x509.Certificate) bool { return list.CheckSignatureFrom(ca) == nil })
		if !slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
			return !offered[e.SerialNumber.String()] && (!dropped || identity.IsNameRevocation(e.SerialNumber))
		}) {
			continue
		}
		if dropped || !p.revokesMoreThan(list) {
			return reject("use the current bundle, or "+adviceMerge, "the bundle is older than %s: it would undo a revocation", path)
		}
		kept = append(kept, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list.Raw})...)
	}
	if kept == nil {
		return nil
	}
	p.warn("%s keeps revocations that the bundle lacks: %s", path, adviceMerge)
	p.caFile = slices.Concat(p.caFile, kept)
	p.cas, err = identity.ParseAuthorities(p.caFile)
	return err
}

// keepNewerPair lets a revocation through although another copy of the directory has renewed this machine's certificate.
func (p *plan) keepNewerPair(r *role, cert, key []byte) {
	offered, _, err := leafOf(r.cert)
	if err != nil || !p.revokes || !r.joined {
		return
	}
	if installed, _, err := leafOf(cert); err == nil && checkNotOlder("", offered, installed) != nil {
		p.warn("%s is newer than the bundle's certificate, and is kept", p.file(r.name+".pem"))
		r.cert, r.key = intact(cert).EncodeCertificates(), intact(key).EncodeKeys()
	}
}

// revokesMoreThan reports whether the bundle has a revocation that the lists lack.
func (p *plan) revokesMoreThan(lists ...*x509.RevocationList) bool {
	return len(serials(slices.Concat(lists, p.cas.Lists)...)) > len(serials(lists...))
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
