package identity_test

import (
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/identity"
)

// pki is an authority with the files of one server.
type pki struct {
	*identity.Authority
	t     *testing.T
	files identity.Files
}

func newPKI(t *testing.T) *pki {
	t.Helper()
	a, err := identity.NewAuthority("farm7", 100*24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	return &pki{a, t, identity.Files{Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"), CA: filepath.Join(dir, "ca")}}
}

func (p *pki) write(path string, text []byte) {
	p.t.Helper()
	if err := os.WriteFile(path, text, 0o600); err != nil {
		p.t.Fatal(err)
	}
}

// issue writes a new certificate, its key and the CA file.
func (p *pki) issue(name string, valid time.Duration) *x509.Certificate {
	p.t.Helper()
	id, err := identity.Parse("farm7", name)
	if err != nil {
		p.t.Fatal(err)
	}
	key, err := identity.NewKey()
	if err != nil {
		p.t.Fatal(err)
	}
	cert, err := p.Issue(id, key.Public(), valid)
	if err != nil {
		p.t.Fatal(err)
	}
	text, err := identity.EncodeKey(key)
	if err != nil {
		p.t.Fatal(err)
	}
	p.write(p.files.Key, text)
	p.write(p.files.Cert, identity.EncodeCertificate(cert))
	p.write(p.files.CA, p.CAFile())
	return cert
}

func checkServer(c *identity.Credentials) error {
	return c.Check(x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
}

// TestSource_waits: a renewed certificate that begins later is used then, although no file changes.
func TestSource_waits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPKI(t)
		first := p.issue("server/lk1", 24*time.Hour)
		var begins time.Time
		s, err := identity.Open(p.files, func(*identity.Credentials) error {
			if time.Now().Before(begins) {
				return &identity.NotNowError{At: begins}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}

		begins = time.Now().Add(time.Hour)
		second := p.issue("server/lk1", 24*time.Hour)
		if !s.Current().Pair.Leaf.Equal(first) {
			t.Error("the certificate is used before its time")
		}
		time.Sleep(2 * time.Hour)
		if !s.Current().Pair.Leaf.Equal(second) {
			t.Error("the renewed certificate is never used")
		}

		time.Sleep(48 * time.Hour)
		if _, err := identity.Open(p.files, checkServer); !errors.As(err, new(*identity.NotNowError)) {
			t.Errorf("an expired certificate: %v", err)
		}
	})
}

// TestSource_revoked: a revocation list counts at once, and so does the certificate that follows.
func TestSource_revoked(t *testing.T) {
	p := newPKI(t)
	cert := p.issue("server/lk1", time.Hour)
	s, err := identity.Open(p.files, checkServer)
	if err != nil {
		t.Fatal(err)
	}
	if s.Current().Revoked(cert) {
		t.Error("revoked from the beginning")
	}
	if err := errors.Join(p.Replace(time.Hour), p.Revoke(cert)); err != nil { // by the earlier CA
		t.Fatal(err)
	}
	p.write(p.files.CA, p.CAFile())
	if s.Current().Revoked(cert) {
		t.Error("a server takes a list that revokes its own certificate")
	}
	if _, err := identity.Open(p.files, checkServer); err == nil || !strings.Contains(err.Error(), "server/lk1 is revoked") {
		t.Errorf("a revoked certificate: %v", err)
	}
	next := p.issue("server/lk1", time.Hour)
	if c := s.Current(); !c.Revoked(cert) || c.Revoked(next) || !c.Pair.Leaf.Equal(next) {
		t.Error("the new certificate is not in use")
	}
	p.DropEarlier()
	p.write(p.files.CA, p.CAFile())
	if c := s.Current(); len(c.CAs) != 1 || len(c.Lists) != 0 {
		t.Errorf("%d CAs and %d lists, want one CA", len(c.CAs), len(c.Lists))
	}
}

// TestParseAuthorities_foreignList: a list that none of the CAs has signed is refused.
func TestParseAuthorities_foreignList(t *testing.T) {
	a, b := newPKI(t), newPKI(t)
	if err := b.Revoke(b.issue("node/fs01", time.Hour)); err != nil {
		t.Fatal(err)
	}
	list := b.CAFile()[len(identity.EncodeCertificate(b.Newest())):]
	if _, err := identity.ParseAuthorities(append(a.CAFile(), list...)); err == nil || !strings.Contains(err.Error(), "none of its CAs has signed") {
		t.Errorf("%v", err)
	}
}
