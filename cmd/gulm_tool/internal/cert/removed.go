package cert

import (
	"crypto/x509"
	"fmt"

	"lock_gulmd/proto/identity"
)

// removed returns a test for certificates whose machine does not have that role in the directory's configuration. The test
// warns of each one, since the configuration may be outdated. Without a usable configuration nothing counts as removed.
func (f *caFolder) removed(r *certResult) func(*x509.Certificate) bool {
	config, err := f.config()
	if err != nil {
		config = nil
		r.warnings = append(r.warnings, fmt.Sprintf("cannot tell which machines were removed: %v", err))
	}
	return func(cert *x509.Certificate) bool {
		id, err := identity.Of(cert)
		if err != nil || config == nil {
			return false
		}
		_, listed := config.Node(id.Name)
		gone := id.Role == identity.Server && !config.IsServer(id.Name) || id.Role == identity.Node && !listed && !config.IsUnfenced(id.Name)
		if gone {
			r.warnings = append(r.warnings, fmt.Sprintf("skipped %s, which is not in this directory's configuration: revoke it, or renew it by name", id))
		}
		return gone
	}
}

// warnOfMissing names the configured machines that a command does not reach, since this copy of the directory has no valid
// certificate for them.
func (f *caFolder) warnOfMissing(r *certResult) {
	if config, err := f.config(); err == nil {
		warnings, _ := f.mismatches(config, nil) // "cert bundle" reports the faults
		r.warnings = append(r.warnings, warnings...)
	}
}
