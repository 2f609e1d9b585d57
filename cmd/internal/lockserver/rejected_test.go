//go:build e2e

package lockserver

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
)

// wantAdmitted waits until a call on an operator's connection succeeds, or is rejected for a revocation.
func (h *heir) wantAdmitted(what string, admin gulmv1.AdminServiceClient, want bool) {
	h.T.Helper()
	proctest.Eventually(h.T, func() string {
		_, err := admin.Status(h.T.Context(), &gulmv1.StatusRequest{})
		if want && err != nil || !want && !strings.Contains(fmt.Sprint(err), "is revoked") {
			return fmt.Sprintf("%s: %v, want admitted: %v", what, err, want)
		}
		return ""
	})
}

func (h *heir) check() (status int, output string) {
	var out strings.Builder
	status = Main([]string{"--config", h.ConfigDir(), "--check"}, &out, &out)
	return status, out.String()
}

// Release 0.5.0 skipped these lists, so its record lacks them. The restart of an upgrade must serve, and admit no revoked key.
func TestRestart_WithAListThatWasSkipped(t *testing.T) {
	h := newHeir(t)
	stays, ca := h.ca.Issue("gulm://farm/admin/stays"), string(h.intact[h.files.CA])
	for form, write := range map[string]func(der []byte) string{
		"a revocation list in DER form": func(der []byte) string { return ca + string(der) },
		"a revocation list in base64":   func(der []byte) string { return ca + base64.StdEncoding.EncodeToString(der) },
		"a PEM block that shares": func(der []byte) string {
			return ca + strings.TrimSpace(ca) + string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}))
		},
	} {
		gone := h.ca.Issue("gulm://farm/admin/gone")
		h.wantAdmitted(form+", before", h.dialAs("lk1", h.ca.Dialer(gone)), true)
		h.process.End(syscall.SIGKILL)
		h.Must(h.ca.Revoke(gone.Leaf))
		revoking, err := identity.ParseAuthorities(h.ca.CAFile())
		h.Must(err)
		h.put(h.files.CA, write(revoking.Lists[0].Raw))
		fault := h.files.CA + " has " + form
		if status, output := h.check(); status != ExitConfig || !strings.Contains(output, fault) {
			t.Errorf("%s: --check exits with %d:\n%s", form, status, output)
		}
		h.start()
		h.wantServing(form, fault)
		h.wantAdmitted(form, h.dialAs("lk1", h.ca.Dialer(stays)), true)
		h.wantAdmitted(form, h.dialAs("lk1", h.ca.Dialer(gone)), false)
	}

	h.put(h.files.CA, string(h.ca.CAFile()))
	h.wantServing("corrected", "")
	if _, output := h.check(); !strings.Contains(output, "# tls_ca has 1 CA, 1 revocation list, 3 revoked serial numbers, 0 revoked names\n") {
		t.Errorf("--check prints:\n%s", output)
	}
}

func TestCertificates_RevokedIntermediateCA(t *testing.T) {
	h := newHeir(t)
	rootKey, err := identity.NewKey()
	h.Must(err)
	middleKey, err := identity.NewKey()
	h.Must(err)
	sign := func(template, by *x509.Certificate, public, key any) *x509.Certificate {
		der, err := x509.CreateCertificate(rand.Reader, template, by, public, key)
		h.Must(err)
		cert, err := x509.ParseCertificate(der)
		h.Must(err)
		return cert
	}
	newCA := func(name string, serial int64) *x509.Certificate {
		return &x509.Certificate{
			SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour),
			IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		}
	}
	root := sign(newCA("root", 1), newCA("root", 1), rootKey.Public(), rootKey)
	middle := sign(newCA("middle", 2), root, middleKey.Public(), rootKey)
	pair := h.ca.Issue("gulm://farm/admin/gone")
	pair = tls.Certificate{Certificate: [][]byte{sign(pair.Leaf, middle, pair.Leaf.PublicKey, middleKey).Raw, middle.Raw}, PrivateKey: pair.PrivateKey}
	trusted := slices.Concat(h.ca.CAFile(), identity.EncodeCertificate(root))
	h.put(h.files.CA, string(trusted))
	open := h.dialAs("lk1", h.ca.Dialer(pair))
	h.wantAdmitted("before", open, true)

	entries := []x509.RevocationListEntry{{SerialNumber: middle.SerialNumber, RevocationTime: time.Now()}}
	list, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), RevokedCertificateEntries: entries}, root, rootKey)
	h.Must(err)
	h.put(h.files.CA, string(trusted)+string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list})))
	h.wantAdmitted("the open connection", open, false)
	h.wantAdmitted("a new connection", h.dialAs("lk1", h.ca.Dialer(pair)), false)
	h.wantServing("for the others", "")
}

// This host is none of the cluster's, so only the certificate can name the server.
func TestCheck_NamesTheFaultOfTheCertificate(t *testing.T) {
	h := newHeir(t)
	for want, cert := range map[string][]byte{
		"has a certificate in DER form":    h.ca.Newest().Raw,
		"has its chain in the wrong order": append(h.ca.CAFile(), h.intact[h.files.Cert]...),
		"names no role in a cluster":       h.ca.CAFile(),
		"is for gulm://farm/server/lk9":    identity.EncodeCertificate(h.ca.Issue("gulm://farm/server/lk9").Leaf),
	} {
		h.put(h.files.Cert, string(cert))
		if status, output := h.check(); status != ExitConfig || !strings.Contains(output, h.files.Cert+" "+want) || strings.Contains(output, "--name") {
			t.Errorf("--check exits with %d, want %q:\n%s", status, want, output)
		}
	}
}
