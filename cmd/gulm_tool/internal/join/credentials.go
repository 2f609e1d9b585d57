package join

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/proto/identity"
)

const adviceNewest = `use the current bundle; "gulm_tool cert bundle" in the operator's directory lists them`

// intact returns the blocks of an installed file that can be read. Those are what a daemon may still be using.
func intact(text []byte) *identity.PEM {
	read, _ := identity.ParsePEM(text) // the file is about to be replaced
	return read
}

// leafOf returns the first certificate of a PEM file, and its identity. The text of the error follows the name of the file.
func leafOf(text []byte) (*x509.Certificate, identity.ID, error) {
	read, err := identity.ParsePEM(text)
	if err != nil {
		return nil, identity.ID{}, err
	}
	return read.Leaf()
}

// checkCredentials checks that the cluster would accept a certificate and key as want.
func checkCredentials(want identity.ID, cert, key []byte, cas *identity.Authorities) (*x509.Certificate, error) {
	pair, err := identity.ParsePair(cert, key)
	if err != nil {
		return nil, err
	}
	id, err := identity.Of(pair.Leaf)
	if err != nil {
		return nil, err
	}
	if id != want {
		return nil, fmt.Errorf("it names %s", id.URI())
	}
	return pair.Leaf, (&identity.Credentials{ID: id, Pair: pair, Authorities: cas}).Check(x509.ExtKeyUsageClientAuth)
}

// checkNotOlder compares certificates by when they were issued: a replacement may well expire earlier.
func checkNotOlder(path string, offered, installed *x509.Certificate) error {
	if offered.Equal(installed) || offered.NotBefore.After(installed.NotBefore) {
		return nil
	}
	return reject(adviceNewest, "the bundle is older than %s: its certificate is valid from %s, the installed one from %s",
		path, offered.NotBefore.UTC().Format(time.DateTime), installed.NotBefore.UTC().Format(time.DateTime))
}

// compareCAs rejects a CA file of another cluster, and one that would undo a rotation. added is true if it
// has a new CA. The newest CA comes first in a file.
func (h *localHost) compareCAs(path string, offered, installed *identity.Authorities) (added bool, err error) {
	isInstalled := func(ca *x509.Certificate) bool { return slices.ContainsFunc(installed.CAs, ca.Equal) }
	if !slices.ContainsFunc(offered.CAs, isInstalled) {
		return false, reject(`if the operator's directory was lost, follow "Recover from a lost directory" in certificates.md; `+h.adviceLeave(),
			"the bundle is of another cluster, or of another step of a CA rotation: it shares no CA with %s", path)
	}
	added = !isInstalled(offered.CAs[0])
	if !slices.ContainsFunc(offered.CAs, installed.CAs[0].Equal) || !added && slices.ContainsFunc(offered.CAs, func(ca *x509.Certificate) bool { return !isInstalled(ca) }) {
		return false, reject(adviceNewest, "the bundle is older than %s: it would undo a CA rotation", path)
	}
	return added, nil
}

// installCA writes ca.pem unless it has that content.
func (p *plan) installCA(t *transaction) error {
	path := p.file(bundle.CAFile)
	if old, err := content(path); err != nil || bytes.Equal(old, p.caFile) {
		return err
	}
	return t.write(path, public(p.caFile))
}

// installPair writes the certificate and key of a role, so that they match after every step, and so after a crash.
//
// A new key needs one rename that replaces both. For that moment the certificate file also holds the key, and the key
// file is a link to it; readers take the kind of block that they need. A reader whose two reads straddle that rename
// keeps its old credentials, and reads again at its next handshake (identity.Source).
func (p *plan) installPair(t *transaction, r *role) error {
	certPath, keyPath := p.file(r.name+".pem"), p.file(r.name+".key")
	oldCert, certErr := content(certPath)
	oldKey, keyErr := content(keyPath)
	if err := errors.Join(certErr, keyErr); err != nil {
		return err
	}
	key := file{data: r.key, mode: 0o600, uid: r.uid, gid: r.gid}
	if info, err := os.Stat(keyPath); err == nil && r.joined { // the site may have chosen others
		stat := info.Sys().(*syscall.Stat_t)
		key.mode, key.uid, key.gid = info.Mode().Perm(), int(stat.Uid), int(stat.Gid)
		p.restrictKey(keyPath, &key)
	}
	with := func(cert, secret []byte) *file {
		both := key
		both.data = append(intact(cert).EncodeCertificates(), intact(secret).EncodeKeys()...)
		return &both
	}

	var steps []func() error
	write := func(path string, f *file) { steps = append(steps, func() error { return t.write(path, f) }) }
	if _, err := identity.ParsePair(r.cert, oldKey); err != nil && oldCert != nil {
		write(certPath, with(oldCert, oldKey))
		write(keyPath, &file{link: filepath.Base(certPath)})
		write(certPath, with(r.cert, r.key))
	}
	if !bytes.Equal(oldKey, r.key) || !r.joined {
		write(keyPath, &key)
	}
	if !bytes.Equal(oldCert, r.cert) || len(steps) > 0 {
		write(certPath, public(r.cert))
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func public(data []byte) *file { return &file{data: data, mode: 0o644, uid: -1, gid: -1} }
