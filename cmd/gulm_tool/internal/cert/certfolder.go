package cert

import (
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// The files of a CA.
const (
	caFile      = "ca.pem"
	caKeyFile   = "ca.key"
	issuedFile  = "issued.pem"
	revokedFile = "revoked.pem"
)

// caFolder is the folder of a CA. Its methods need the lock of LockDirectory.
type caFolder struct {
	// current: the .ccs files have just been written from the cluster's configuration.
	current bool
	dir     string
	ca      *identity.Authority
	issued  []*x509.Certificate // in the order in which they were issued
	// revoked are those of them that were revoked when an earlier release dropped a CA.
	revoked []*x509.Certificate
}

// LockDirectory waits until no other command changes a directory. unlock ends that.
func LockDirectory(dir string) (unlock func(), err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return func() { _ = f.Close() }, nil
}

// initCA makes a CA in a folder that has none.
func initCA(dir, cluster string, valid time.Duration) (*certResult, error) {
	f := &caFolder{dir: dir}
	for _, name := range []string{caKeyFile, caFile, issuedFile} {
		if _, err := os.Lstat(f.path(name)); !errors.Is(err, fs.ErrNotExist) {
			return nil, &tool.Advised{
				Err:    fmt.Errorf("%s exists: a new CA would invalidate all existing certificates", f.path(name)),
				Advice: "name another directory with --dir; to replace a CA online: gulm_tool cert renew ca",
			}
		}
	}
	var err error
	if f.ca, err = identity.NewAuthority(cluster, valid); err != nil {
		return nil, err
	}
	if err := f.save(); err != nil {
		return nil, err
	}
	return f.newCA("copy " + f.path(caFile) + " to every machine, and keep " + f.path(caKeyFile) + " off them"), nil
}

// newCA returns the result of a command that has written the CA.
func (f *caFolder) newCA(notes ...string) *certResult {
	return &certResult{notes: notes, certs: []certJSON{certToJSON(f.ca.Newest(), "valid", f.path(caFile), f.path(caKeyFile))}}
}

func (f *caFolder) path(name string) string { return filepath.Join(f.dir, name) }

// load reads the files.
func (f *caFolder) load() error {
	ca, err := host.ReadFile(f.path(caFile), host.MaxPEM)
	if errors.Is(err, fs.ErrNotExist) {
		return &tool.Advised{Err: fmt.Errorf("%s does not exist", f.path(caFile)), Advice: "name the directory of the CA with --dir, or create one: gulm_tool cert init CLUSTER"}
	}
	if err != nil {
		return err
	}
	keys, err := host.ReadFile(f.path(caKeyFile), host.MaxPEM)
	if errors.Is(err, fs.ErrNotExist) {
		return &tool.Advised{Err: err, Advice: "name the operator's directory with --dir; if it is lost, see certificates.md. With a CA of your own, use its tools"}
	}
	if err != nil {
		return err
	}
	if f.ca, err = identity.ParseAuthority(ca, keys); err != nil {
		return fmt.Errorf("%s: %w", f.dir, err)
	}

	if f.issued, err = f.readList(issuedFile); err != nil {
		return err
	}
	f.revoked, err = f.readList(revokedFile)
	return err
}

// readList reads a file with certificates, which may be missing.
func (f *caFolder) readList(name string) ([]*x509.Certificate, error) {
	read, err := identity.ReadPEM(f.path(name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return read.Certificates, nil
}

// save writes the keys first: one more of them does no harm, a CA without a key cannot sign.
func (f *caFolder) save() error {
	keys, err := f.ca.KeyFile()
	if err != nil {
		return err
	}
	if err := tool.WriteFile(f.path(caKeyFile), keys, tool.SecretMode); err != nil {
		return err
	}
	return tool.WriteFile(f.path(caFile), f.ca.CAFile(), tool.PublicMode)
}

// record adds certificates to the issued ones. It comes before they are handed out: one that is not in the list
// could not be revoked by its serial number.
func (f *caFolder) record(certs ...*x509.Certificate) error {
	f.issued = append(f.issued, certs...)
	var text []byte
	for _, cert := range f.issued {
		text = append(text, identity.EncodeCertificate(cert)...)
	}
	return tool.WriteFile(f.path(issuedFile), text, tool.PublicMode)
}

// sign returns a new certificate. "gulm_tool join" orders those of one name by their start, which has whole seconds, so
// where there are bundles no two may be signed in the same second.
func (f *caFolder) sign(id identity.ID, key crypto.PublicKey, valid time.Duration) (*x509.Certificate, error) {
	cert, err := f.ca.Issue(id, key, valid)
	tied := func(old *x509.Certificate) bool {
		return old.Subject.CommonName == id.String() && old.NotBefore.Equal(cert.NotBefore)
	}
	if err != nil || !slices.ContainsFunc(f.issued, tied) || !f.keepsBundles() {
		return cert, err
	}
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
	return f.ca.Issue(id, key, valid)
}

// certPath returns the file of a certificate or its key.
func (f *caFolder) certPath(id identity.ID, ending string) string {
	return f.path(strings.ReplaceAll(id.String(), "/", "-") + ending)
}

// parseNames reads the arguments ROLE/NAME.
func (f *caFolder) parseNames(args []string) ([]identity.ID, error) {
	var out []identity.ID
	for _, arg := range args {
		id, err := identity.Parse(f.ca.Cluster, arg)
		if err != nil {
			return nil, tool.Usage("%v", err)
		}
		if !slices.Contains(out, id) {
			out = append(out, id)
		}
	}
	return out, nil
}

// issue writes certificates with new keys. Unless they are to be replaced, it keeps those whose files exist.
func (f *caFolder) issue(args []string, valid time.Duration, replace bool) (*certResult, error) {
	if err := f.load(); err != nil {
		return nil, err
	}
	ids, err := f.parseNames(args)
	if err != nil {
		return nil, err
	}
	kept := map[identity.ID]*x509.Certificate{}
	for _, id := range ids {
		if hasFiles := f.hasFile(id, ".pem") || f.hasFile(id, ".key"); replace || !hasFiles {
			continue
		}
		if kept[id], err = f.existing(id); err != nil {
			return nil, err
		}
		if err := f.checkDays(kept[id], valid); err != nil {
			return nil, err
		}
	}

	r, err := f.issueKeys(slices.DeleteFunc(slices.Clone(ids), func(id identity.ID) bool { return kept[id] != nil }), valid)
	if err != nil {
		return nil, err
	}
	r.unchanged = len(r.certs) == 0
	for at, id := range ids {
		if kept[id] == nil {
			continue
		}
		if err := f.reuse(r, at, id, kept[id]); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// issueKeys writes certificates with new keys, over any that exist.
func (f *caFolder) issueKeys(ids []identity.ID, valid time.Duration) (*certResult, error) {
	r := &certResult{}
	for _, id := range ids {
		key, err := identity.NewKey()
		if err != nil {
			return nil, err
		}
		secret, err := identity.EncodeKey(key)
		if err != nil {
			return nil, err
		}
		cert, err := f.sign(id, key.Public(), valid)
		if err != nil {
			return nil, err
		}
		if err := f.record(cert); err != nil {
			return nil, err
		}
		if err := tool.WriteFile(f.certPath(id, ".key"), secret, tool.SecretMode); err != nil {
			return nil, err
		}
		if err := tool.WriteFile(f.certPath(id, ".pem"), identity.EncodeCertificate(cert), tool.PublicMode); err != nil {
			return nil, err
		}
		r.certs = append(r.certs, certToJSON(cert, "valid", f.certPath(id, ".pem"), f.certPath(id, ".key")))
	}
	return r, nil
}

// newest returns the newest certificate of each name, sorted.
func (f *caFolder) newest() []*x509.Certificate {
	var out []*x509.Certificate
	seen := map[string]bool{}
	for _, cert := range slices.Backward(f.issued) {
		if !seen[cert.Subject.CommonName] {
			seen[cert.Subject.CommonName] = true
			out = append(out, cert)
		}
	}
	slices.SortFunc(out, func(a, b *x509.Certificate) int { return strings.Compare(a.Subject.CommonName, b.Subject.CommonName) })
	return out
}

// isRevoked reports whether ca.pem revokes a certificate.
func (f *caFolder) isRevoked(cert *x509.Certificate) (bool, error) {
	a, err := identity.ParseAuthorities(f.ca.CAFile())
	return err == nil && (a.Revoked(cert) || slices.ContainsFunc(f.revoked, cert.Equal)), err
}

// renew writes new certificates for the same keys; without names, for those that need it.
func (f *caFolder) renew(args []string, valid time.Duration, all bool) (*certResult, error) {
	if err := f.load(); err != nil {
		return nil, err
	}
	ids, err := f.parseNames(args)
	if err != nil {
		return nil, err
	}

	r := &certResult{none: "nothing to renew: no certificate expires within 30 days or is signed by an earlier CA"}
	f.warnOfMissing(r)
	removed := f.removed(r)
	var old []*x509.Certificate
	for _, cert := range f.newest() {
		revoked, err := f.isRevoked(cert)
		if err != nil {
			return nil, err
		}
		at := slices.IndexFunc(ids, func(id identity.ID) bool { return id.String() == cert.Subject.CommonName })
		needed := !revoked && (all || f.isDue(cert))
		switch {
		case at >= 0 && revoked:
			return nil, &tool.Advised{Err: fmt.Errorf("the certificate of %s is revoked, and its key with it", ids[at]), Advice: "gulm_tool cert issue --replace " + ids[at].String()}
		case at >= 0:
			ids = slices.Delete(ids, at, at+1)
			old = append(old, cert)
		case len(args) == 0 && needed && !removed(cert):
			old = append(old, cert)
		}
	}
	if len(ids) > 0 {
		return nil, &tool.Advised{Err: fmt.Errorf("no certificate of %s was issued here", ids[0]), Advice: "gulm_tool cert issue " + ids[0].String()}
	}

	for _, cert := range old {
		if err := f.renewOne(r, cert, valid); err != nil {
			return nil, err
		}
	}
	if len(r.certs) > 0 {
		r.byHand = "copy each to its machine, over the old one: no restart is needed"
		f.noteLimitOfCA(r, old, valid)
	}
	return r, nil
}

// noteLimitOfCA warns if the CA has cut the renewed certificates short. That is a failure if one of them has gained no time or still
// expires soon, unless it was renewed to move it to the newest CA.
func (f *caFolder) noteLimitOfCA(r *certResult, old []*x509.Certificate, valid time.Duration) {
	ca := f.ca.Newest()
	left := time.Until(ca.NotAfter)
	if left >= valid {
		return
	}
	text := "no certificate can outlast the CA, which expires on " + tool.Date(ca.NotAfter.UnixMilli())
	inVain := func(cert *x509.Certificate) bool {
		return cert.CheckSignatureFrom(ca) == nil && (left < identity.WarnBefore || !cert.NotAfter.Before(ca.NotAfter))
	}
	if slices.ContainsFunc(old, inVain) {
		r.failure = certFault(&tool.Advised{Err: errors.New(text), Advice: "rotate the CA first: gulm_tool cert renew ca"})
		return
	}
	r.warnings = append(r.warnings, text)
}

// isDue reports whether a certificate is renewed without being named.
func (f *caFolder) isDue(cert *x509.Certificate) bool {
	expires := time.Until(cert.NotAfter) < identity.WarnBefore
	ofEarlierCA := cert.CheckSignatureFrom(f.ca.Newest()) != nil
	lacksDNSName := slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth) && len(cert.DNSNames) == 0
	return expires || ofEarlierCA || lacksDNSName
}

func (f *caFolder) renewOne(r *certResult, old *x509.Certificate, valid time.Duration) error {
	id, err := identity.Of(old)
	if err != nil {
		return err
	}
	cert, err := f.sign(id, old.PublicKey, valid)
	if err != nil {
		return err
	}
	if err := f.record(cert); err != nil {
		return err
	}
	if err := tool.WriteFile(f.certPath(id, ".pem"), identity.EncodeCertificate(cert), tool.PublicMode); err != nil {
		return err
	}
	r.certs = append(r.certs, certToJSON(cert, "valid", f.certPath(id, ".pem"), ""))
	return nil
}

// renewCA makes a new CA; the earlier one still counts.
func (f *caFolder) renewCA(valid time.Duration) (*certResult, error) {
	if err := f.load(); err != nil {
		return nil, err
	}
	if err := f.ca.Replace(valid); err != nil {
		return nil, err
	}
	// An earlier release would drop the revoked names with the old CA.
	if err := f.ca.MergeRevocations(f.ca.CAFile()); err != nil {
		return nil, err
	}
	if err := f.save(); err != nil {
		return nil, err
	}
	return f.newCA(
		"1. copy "+f.path(caFile)+" to every machine: it has the old CA, too",
		"2. gulm_tool cert renew, and copy the new certificates",
		"3. gulm_tool cert revoke ca, and copy "+f.path(caFile)+" again",
	), nil
}

// dropCAs removes all CAs but the newest. Unless forced, it refuses that while certificates need them.
func (f *caFolder) dropCAs(force bool) (*certResult, error) {
	if err := f.load(); err != nil {
		return nil, err
	}
	if !f.ca.HasEarlier() {
		return nil, &tool.Advised{Err: errors.New("there is no previous CA to remove, and the only one stays valid"), Advice: "to replace it, begin with gulm_tool cert renew ca"}
	}
	r := f.newCA("copy " + f.path(caFile) + " to every machine")
	f.warnOfMissing(r)
	removed := f.removed(r)
	for _, cert := range f.newest() {
		revoked, err := f.isRevoked(cert)
		if err != nil {
			return nil, err
		}
		if !force && !revoked && time.Until(cert.NotAfter) > 0 && cert.CheckSignatureFrom(f.ca.Newest()) != nil && !removed(cert) {
			return nil, &tool.Advised{
				Err:    fmt.Errorf("the certificate of %s is signed by an earlier CA, and would be refused", cert.Subject.CommonName),
				Advice: "gulm_tool cert renew, and copy the new certificates first; --force if the earlier CA is compromised",
			}
		}
	}
	if err := f.ca.MergeRevocations(f.ca.CAFile()); err != nil {
		return nil, err
	}
	f.ca.DropEarlier()
	return r, f.save()
}
