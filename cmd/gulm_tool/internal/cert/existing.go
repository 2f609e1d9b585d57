package cert

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// Issued returns ROLE/NAME of each certificate that the CA in a directory has issued.
func Issued(dir string) (names []string, err error) {
	f := &caFolder{dir: dir}
	if err := f.load(); err != nil {
		return nil, err
	}
	for _, cert := range f.newest() {
		names = append(names, cert.Subject.CommonName)
	}
	return names, nil
}

// NodeBundle returns the bundle that installs a node, nil if Enroll has yet to write it. It fails if the node has a
// certificate that cannot be used, because Enroll would replace its key.
func NodeBundle(dir, name string) (Bundles, error) {
	f := &caFolder{dir: dir}
	if err := f.load(); err != nil {
		return nil, certFault(err)
	}
	id := identity.ID{Cluster: f.ca.Cluster, Role: identity.Node, Name: name}
	cert, err := f.existing(id)
	if err != nil {
		return nil, certFault(err)
	}
	if cert == nil || f.bundled(id, cert)[bundle.NodeSettings] == nil {
		return nil, nil
	}
	return Bundles{{name, f.path(name + bundle.Suffix)}}, nil
}

// hasFile reports whether the file of a certificate or its key may exist.
func (f *caFolder) hasFile(id identity.ID, ending string) bool {
	_, err := os.Lstat(f.certPath(id, ending))
	return !errors.Is(err, fs.ErrNotExist)
}

// existing returns the certificate that id has already, nil if it has none. It fails if that cannot be used. Either file may be
// missing: a key is moved to its machine, and an interrupted command has only recorded the certificate.
func (f *caFolder) existing(id identity.ID) (*x509.Certificate, error) {
	reject := func(format string, args ...any) (*x509.Certificate, error) {
		return nil, &tool.Advised{Err: fmt.Errorf(format, args...), Advice: "to give it a new key, run gulm_tool cert issue --replace " + id.String()}
	}
	var newest *x509.Certificate
	for _, cert := range f.issued {
		if cert.Subject.CommonName == id.String() {
			newest = cert
		}
	}
	cert, path := newest, f.certPath(id, ".pem")
	if f.hasFile(id, ".pem") {
		file, err := identity.ReadPEM(path)
		if err != nil {
			return reject("%w", err)
		}
		if cert, _, err = file.Leaf(); err != nil {
			return reject("%s %w", path, err)
		}
	}
	if cert == nil && f.hasFile(id, ".key") {
		return reject("%s exists, but no certificate was issued for it", f.certPath(id, ".key"))
	}
	if cert == nil {
		return nil, nil
	}

	state, err := f.stateOf(cert)
	if err != nil {
		return nil, err
	}
	key, err := f.keyOf(id, cert)
	switch {
	case err != nil:
		return reject("%w", err)
	case state != "valid" && state != "ends soon" && state != "expired":
		return reject("the certificate of %s exists, but is %s", id, state)
	case newest == nil || !cert.Equal(newest):
		return reject("%s is not the certificate that %s has last recorded for %s", path, issuedFile, id)
	case key == nil && f.hasFile(id, ".key"):
		return reject("the certificate of %s exists, but %s is not its key", id, f.certPath(id, ".key"))
	case state == "expired":
		return nil, &tool.Advised{Err: fmt.Errorf("the certificate of %s exists, but has expired", id), Advice: "gulm_tool cert renew " + id.String()}
	}
	return cert, nil
}

// stateOf is certState by the files of the folder.
func (f *caFolder) stateOf(cert *x509.Certificate) (string, error) {
	if slices.ContainsFunc(f.revoked, cert.Equal) {
		return "revoked", nil
	}
	known, err := identity.ParseAuthorities(f.ca.CAFile())
	if err != nil {
		return "", err
	}
	return certState(cert, known), nil
}

// checkDays fails unless the key of a certificate has ever been certified for that long. A renewal thus changes nothing for a
// script that repeats the first command.
func (f *caFolder) checkDays(cert *x509.Certificate, valid time.Duration) error {
	known, err := identity.ParseAuthorities(f.ca.CAFile())
	if err != nil {
		return err
	}
	lifetime := func(c *x509.Certificate) time.Duration { return c.NotAfter.Sub(c.NotBefore).Round(day) }
	for _, c := range f.issued {
		endsWithCA := slices.ContainsFunc(known.CAs, func(ca *x509.Certificate) bool { return ca.NotAfter.Equal(c.NotAfter) })
		fits := lifetime(c) == valid || endsWithCA && lifetime(c) < valid
		if fits && bytes.Equal(c.RawSubjectPublicKeyInfo, cert.RawSubjectPublicKeyInfo) {
			return nil
		}
	}
	return &tool.Advised{
		Err:    fmt.Errorf("the certificate of %s exists, but was issued for %d days, not %d", cert.Subject.CommonName, lifetime(cert)/day, valid/day),
		Advice: fmt.Sprintf("gulm_tool cert renew --days %d %s", valid/day, cert.Subject.CommonName),
	}
}

// reuse inserts an existing certificate into the result of "cert issue", in the place of its argument. It writes the file that an
// interrupted command has left out.
func (f *caFolder) reuse(r *certResult, at int, id identity.ID, cert *x509.Certificate) error {
	state, err := f.stateOf(cert)
	if err != nil {
		return err
	}
	entry := certToJSON(cert, state, f.certPath(id, ".pem"), "")
	if f.hasFile(id, ".key") {
		entry.KeyFile = f.certPath(id, ".key")
	}
	r.certs = slices.Insert(r.certs, at, entry)
	if id.Role&(identity.Server|identity.Node) != 0 && f.keepsBundles() && f.bundled(id, cert) == nil {
		r.unchanged = false
	}
	if f.hasFile(id, ".pem") {
		return nil
	}
	r.unchanged = false
	return tool.WriteFile(entry.File, identity.EncodeCertificate(cert), tool.PublicMode)
}

// bundled returns the files of a machine's bundle, nil unless the certificate is among them.
func (f *caFolder) bundled(id identity.ID, cert *x509.Certificate) map[string][]byte {
	data, _ := host.ReadFile(f.path(id.Name+bundle.Suffix), bundle.MaxSize) // a missing one counts as damaged
	b, err := bundle.Decode(data)
	if err != nil || !bytes.Equal(b.Files[id.Role.String()+".pem"], identity.EncodeCertificate(cert)) {
		return nil
	}
	return b.Files
}
