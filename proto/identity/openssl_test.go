//go:build e2e

package identity_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/identity"
)

func TestParsePEM_WhatOpenSSLWrites(t *testing.T) {
	openssl := proctest.Need(t, "openssl")
	p := newPKI(t)
	_, list := p.revokeOperator()
	p.issue("server/lk1", time.Hour)
	dir := filepath.Dir(p.files.CA)
	caKey, err := p.KeyFile()
	must(t, err)
	for name, text := range map[string]string{
		"list": block("X509 CRL", list), "ca.key": string(caKey), "index": "",
		"v1.cnf": "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=30\n",
	} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	const archive = "pkcs12 -export -in cert -inkey key -certfile ca -name lk1 -passout pass:"
	for _, c := range []struct{ command, want string }{
		{"x509 -in cert -text -subject -issuer -fingerprint -sha256 -serial", "1 certificates, 0 keys, 0 lists"},
		{"crl -in list -text", "0 certificates, 0 keys, 1 lists"},
		{"pkey -in key -text", "0 certificates, 1 keys, 0 lists"},
		{"ecparam -name prime256v1 -genkey", "0 certificates, 1 keys, 0 lists"},
		{"genrsa -traditional 2048", "0 certificates, 1 keys, 0 lists"},
		{"genpkey -algorithm ed25519 -text", "0 certificates, 1 keys, 0 lists"},
		{archive + " -out archive", "0 certificates, 0 keys, 0 lists"},
		{"pkcs12 -in archive -nodes -passin pass:", "2 certificates, 1 keys, 0 lists"},
		{archive, "a PKCS #12 archive"},
		{"x509 -in cert -outform DER", "a certificate in DER form at line 1"},
		{"pkey -in key -outform DER", "a key in DER form at line 1"},
		{"crl -in list -outform DER", "a revocation list in DER form at line 1"},
		{"crl -in list -text -noout", "a revocation list as text only"},
		{"x509 -in ca -trustout -addtrust clientAuth", "a TRUSTED CERTIFICATE"},
		{"pkey -in key -aes128 -passout pass:secret", "an encrypted key"},
		{"ec -in key -aes128 -passout pass:secret", "an encrypted key"},
		{"crl2pkcs7 -in list -certfile ca", "a PKCS #7 bundle"},
		{"req -new -key key -subj /CN=lk1", "a certificate request"},
		{"ca -config v1.cnf -cert ca -keyfile ca.key -gencrl", "a revocation list of version 1"},
	} {
		cmd := exec.Command(openssl, strings.Fields(c.command)...)
		cmd.Dir = dir
		text, err := cmd.Output()
		if err != nil {
			t.Fatalf("openssl %s: %v", c.command, err)
		}
		read, err := identity.ParsePEM(text)
		got := fmt.Sprintf("%d certificates, %d keys, %d lists", len(read.Certificates), len(read.Keys), len(read.Lists))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("openssl %s: %s, want %q", c.command, got, c.want)
		}
	}
}
