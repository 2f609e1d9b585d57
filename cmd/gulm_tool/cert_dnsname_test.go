package main

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/proto/identity"
)

func TestCert_RenewAddsTheDNSName(t *testing.T) {
	withCA(t, func(t *testing.T, ca *testCA) {
		cert := func(args ...string) string { return run(append([]string{"cert", "--dir", ca.dir}, args...)...).Stdout }
		load := func(name string) tls.Certificate {
			pair, err := tls.LoadX509KeyPair(ca.files(name).Cert, ca.files(name).Key)
			if err != nil {
				t.Fatal(err)
			}
			return pair
		}
		cert("init", "farm7")
		cert("issue", "server/lk1")
		former, signer := load("server-lk1").Leaf, load("ca")
		former.DNSNames = nil // as release 0.3.0 issues it
		der, err := x509.CreateCertificate(rand.Reader, former, signer.Leaf, former.PublicKey, signer.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"issued.pem", "server-lk1.pem"} {
			if err := os.WriteFile(filepath.Join(ca.dir, name), identity.EncodeCertificate(&x509.Certificate{Raw: der}), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		cert("issue", "node/fs01")

		cert("renew")
		for name, want := range map[string]bool{"server-lk1": true, "node-fs01": false} {
			if err := load(name).Leaf.VerifyHostname("lock-server.gulm.internal"); (err == nil) != want {
				t.Errorf("%s passes for a lock server: %v, want %v", name, err == nil, want)
			}
		}
		if out := cert("renew"); !strings.Contains(out, "nothing to renew") {
			t.Errorf("the second renewal: %s", out)
		}
	})
}
