package identity_test

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/identity"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func block(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

func utf16(text string) string {
	encoded, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	return encoded
}

// revokeOperator leaves the files of a server without any list, and returns a revoked certificate with its list.
func (p *pki) revokeOperator() (gone *x509.Certificate, list []byte) {
	gone = p.issue("admin/gone", time.Hour)
	p.issue("server/lk1", time.Hour)
	must(p.t, p.Revoke(gone))
	a, err := identity.ParseAuthorities(p.CAFile())
	must(p.t, err)
	return gone, a.Lists[0].Raw
}

func TestFiles_AsEditorsSaveThem(t *testing.T) {
	replace := func(old, with string) func(string) string {
		return func(text string) string { return strings.ReplaceAll(text, old, with) }
	}
	for name, save := range map[string]func(string) string{
		"clean":             replace("\n", "\n"),
		"CRLF":              replace("\n", "\r\n"),
		"CR":                replace("\n", "\r"),
		"trailing blanks":   replace("\n", " \t\n"),
		"indented":          replace("\n", "\n  "),
		"empty lines":       replace("\n", "\n\n"),
		"marked and joined": replace("-----BEGIN", "\uFEFF-----BEGIN"),
		"copied on Windows": func(text string) string { return text + "\x1a" },
		"no final line end": strings.TrimSpace,
		"UTF-16":            func(text string) string { return utf16(strings.ReplaceAll(text, "\n", "\r\n")) },
		"subjects":          replace("-----BEGIN", "subject=CN = STORAGE BACKEND CERTIFICATE AUTHORITY\n-----BEGIN"),
		"comments": replace("-----BEGIN", "# Z\xfcrich, see https://pki.example.com/production/issuing/second/generation/of/the/authority/for/storage\n"+
			"SHA256(ca.pem)= "+strings.Repeat("0f", 32)+"\n-----BEGIN"),
	} {
		p := newPKI(t)
		gone, _ := p.revokeOperator()
		p.write(p.files.CA, p.CAFile())
		for _, path := range []string{p.files.Cert, p.files.Key, p.files.CA} {
			text, err := os.ReadFile(path)
			must(t, err)
			p.write(path, []byte(save(string(text))))
		}
		c, err := p.files.Read()
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if got := c.Summary(); got != "1 CA, 1 revocation list, 1 revoked serial number, 0 revoked names" || !c.Revoked(gone) || checkServer(c) != nil {
			t.Errorf("%s: %s; revoked: %v; own certificate: %v", name, got, c.Revoked(gone), checkServer(c))
		}
	}
}

// A list in another form is never skipped: the file is rejected, and a running daemon applies what it can recognize.
func TestSource_RejectedCAFile(t *testing.T) {
	p := newPKI(t)
	gone, der := p.revokeOperator()
	ca, list, encoded := string(identity.EncodeCertificate(p.Newest())), block("X509 CRL", der), base64.StdEncoding.EncodeToString(der)
	next := strings.Count(ca, "\n") + 1
	const bare, glued, damaged = "a revocation list in base64 without BEGIN", "shares its BEGIN or END line", "a damaged or incomplete PEM block"
	for name, c := range map[string]struct {
		text, form string
		line       int
		applies    bool
	}{
		"DER":              {ca + string(der), "a revocation list in DER form", next, true},
		"DER first":        {string(der) + "\n" + ca, "a revocation list in DER form", 1, true},
		"cfssl":            {ca + encoded + "\n", bare, next, true},
		"cfssl's API":      {ca + `{"success":true,"result":"` + encoded + `"}`, bare, next, true},
		"narrow base64":    {ca + regexp.MustCompile(".{20}").ReplaceAllString(encoded, "$0\r\n"), bare, next, true},
		"glued":            {strings.TrimSpace(ca) + list, glued, next - 1, true},
		"after a comment":  {ca + "# lists" + list, glued, next, true},
		"one line":         {ca + strings.ReplaceAll(list, "\n", " "), glued, next, true},
		"no END":           {ca + strings.TrimSuffix(list, "-----END X509 CRL-----\n"), damaged, next, true},
		"other END":        {ca + strings.Replace(list, "END X509 CRL", "END CERTIFICATE", 1), damaged, next, true},
		"dashes":           {ca + strings.ReplaceAll(list, "-----", "\u2014\u2013"), damaged, next, true},
		"two in one block": {ca + block("X509 CRL", append(der[:len(der):len(der)], der...)), damaged, next, true},
		"other label":      {ca + block("CRL", der), `a block of the type "CRL"`, next, true},
		"as a certificate": {ca + block("CERTIFICATE", der), "a damaged certificate", next, true},
		"cut short":        {ca + list[:40], damaged, next, false},
		"stray character":  {ca + list[:40] + "*" + list[40:], damaged, next, false},
		"UTF-16 appended":  {ca + utf16(list), "text in UTF-16", next, false},
		"zeros":            {ca + "\x00\x00\x00", "binary data", next, false},
	} {
		p.write(p.files.CA, []byte(ca))
		s, err := identity.Open(p.files, checkServer)
		must(t, err)
		p.write(p.files.CA, []byte(c.text))
		err = s.Reload()
		for _, want := range []string{"tls_ca: " + p.files.CA + " has ", c.form, fmt.Sprintf(" at line %d: ", c.line)} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", name, err, want)
			}
		}
		if now := s.Current(); now.Revoked(gone) != c.applies || checkServer(now) != nil {
			t.Errorf("%s: revoked: %v; own certificate: %v", name, now.Revoked(gone), checkServer(now))
		}
	}
}

func TestSource_RevokesDespiteAnyFault(t *testing.T) {
	for name, spoil := range map[string]func(p *pki, list []byte){
		"the list has replaced the CA": func(p *pki, list []byte) { p.write(p.files.CA, []byte(block("X509 CRL", list))) },
		"the key is exposed":           func(p *pki, _ []byte) { must(t, os.Chmod(p.files.Key, 0o644)) },
		"the certificate is missing":   func(p *pki, _ []byte) { must(t, os.Remove(p.files.Cert)) },
	} {
		p := newPKI(t)
		gone, list := p.revokeOperator()
		s, err := identity.Open(p.files, checkServer)
		must(t, err)
		p.write(p.files.CA, p.CAFile())
		spoil(p, list)
		if err, now := s.Reload(), s.Current(); err == nil || !now.Revoked(gone) || checkServer(now) != nil {
			t.Errorf("%s: %v; revoked: %v; own certificate: %v", name, err, now.Revoked(gone), checkServer(now))
		}
	}
}

func TestSource_RejectedCAFileGrantsNothing(t *testing.T) {
	p, foreign := newPKI(t), newPKI(t)
	p.issue("server/lk1", time.Hour)
	s, err := identity.Open(p.files, checkServer)
	must(t, err)
	before := s.Current()
	foreign.revokeOperator()
	p.write(p.files.CA, fmt.Appendf(nil, "%s%s\x00", p.CAFile(), foreign.CAFile()))
	if s.Reload() == nil || s.Current() != before {
		t.Errorf("in use: %s", s.Current().Summary())
	}
}

func TestFiles_ListOutsideTheCAFile(t *testing.T) {
	p := newPKI(t)
	_, list := p.revokeOperator()
	cert, err := os.ReadFile(p.files.Cert)
	must(t, err)
	p.write(p.files.Cert, append(cert, block("X509 CRL", list)...))
	if _, err := p.files.Read(); err == nil || !strings.Contains(err.Error(), "move it to tls_ca") {
		t.Errorf("only in the certificate file: %v", err)
	}
	p.write(p.files.CA, p.CAFile())
	_, err = p.files.Read()
	must(t, err)
}

func FuzzParsePEM(f *testing.F) {
	a, err := identity.NewAuthority("farm7", time.Hour)
	must(f, err)
	must(f, a.RevokeName(identity.ID{Cluster: "farm7", Role: identity.Node, Name: "n1"}))
	key, err := a.KeyFile()
	must(f, err)
	for _, seed := range [][]byte{a.CAFile(), key, a.Newest().Raw, []byte(utf16(string(key))), []byte("# a comment")} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		proctest.Bound(t, len(data))
		read, err := identity.ParsePEM(data)
		if err != nil {
			if form, ok := errors.AsType[*identity.FormError](err); !ok || form.Line < 1 {
				t.Errorf("the error names no line: %v", err)
			}
			return
		}
		if lists := strings.Count(string(data), "BEGIN X509 CRL"); len(read.Lists) < lists && data[0] < 0xfe {
			t.Errorf("%d of %d lists are read", len(read.Lists), lists)
		}
	})
}
