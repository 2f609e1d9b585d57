package cert

import (
	"crypto/x509"
	"fmt"
	"slices"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// revoke adds the revocations of the CA file from, unless that is empty, and revokes each name. Without force,
// a name must be known here.
func (f *caFolder) revoke(args []string, from string, force bool) (*certResult, error) {
	if err := f.load(); err != nil {
		return nil, err
	}
	ids, err := f.parseNames(args)
	if err != nil {
		return nil, err
	}
	if at := slices.IndexFunc(ids, f.isUnknown); at >= 0 && !force {
		return nil, &tool.Advised{
			Err:    gulmerr.New(gulmerr.ErrUnknownNode, "%s has no certificate from this directory, and is not in its configuration: nothing was revoked", ids[at]),
			Advice: "check the spelling with gulm_tool cert show; if another copy of the directory has issued it, add --force",
		}
	}
	r := &certResult{}
	if from != "" {
		text, err := host.ReadFile(from, host.MaxPEM)
		if err != nil {
			return nil, err
		}
		if err := f.ca.MergeRevocations(text); err != nil {
			return nil, fmt.Errorf("%s: %w", from, err)
		}
		r.none = f.path(caFile) + " has all revocations of " + from
	}
	f.warnOfMissing(r)
	for _, id := range ids {
		if err := f.revokeName(r, id); err != nil {
			return nil, err
		}
	}
	r.byHand = "copy " + f.path(caFile) + " to every lock server. One that is down gets the revocations from the others, and gulm_tool status warns until all have them. " +
		"If another copy of this directory has revoked names, add those with --from first"
	return r, f.save()
}

// isUnknown reports whether a name may be a typo, whose revocation would leave the real one valid.
func (f *caFolder) isUnknown(id identity.ID) bool {
	if slices.ContainsFunc(f.issued, func(cert *x509.Certificate) bool { return cert.Subject.CommonName == id.String() }) {
		return false
	}
	config, err := f.config()
	if err != nil || config == nil {
		return true
	}
	_, listed := config.Node(id.Name)
	configured := id.Role == identity.Node && listed || id.Role == identity.Server && config.IsServer(id.Name)
	return !configured
}

// revokeName revokes a name and, for lock servers of earlier releases, its known serial numbers.
func (f *caFolder) revokeName(r *certResult, id identity.ID) error {
	shown := certJSON{Name: id.String(), Cluster: id.Cluster, Permits: permits[id.Role], State: "revoked", File: f.path(caFile)}
	for _, cert := range f.issued {
		if cert.Subject.CommonName != id.String() {
			continue
		}
		if err := f.ca.Revoke(cert); err != nil {
			return err
		}
		shown = certToJSON(cert, shown.State, shown.File, "")
	}
	r.certs = append(r.certs, shown)
	return f.ca.RevokeName(id)
}
