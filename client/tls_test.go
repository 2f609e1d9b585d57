package client

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
)

func newAuthority(t *testing.T, cluster string) *identity.Authority {
	t.Helper()
	ca, err := identity.NewAuthority(cluster, time.Hour)
	wantErr(t, err, nil)
	return ca
}

// certificateFiles returns the arguments of TLSFiles.
func certificateFiles(t *testing.T, ca *identity.Authority, role identity.Role) (cert, key, root string) {
	t.Helper()
	write := func(kind string, der []byte) string {
		path := filepath.Join(t.TempDir(), "file.pem")
		wantErr(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600), nil)
		return path
	}
	own := certificate(t, ca, role, "n1")[0]
	der, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	wantErr(t, err, nil)
	return write("CERTIFICATE", own.Certificate[0]), write("PRIVATE KEY", der), write("CERTIFICATE", ca.Newest().Raw)
}

func TestTLS_AcceptsOnlyServersOfTheCluster(t *testing.T) {
	ca, other := newAuthority(t, fakeClusterName), newAuthority(t, "other")
	pool := x509.NewCertPool()
	pool.AddCert(ca.Newest())
	pool.AddCert(other.Newest())
	accepts := func(own *tls.Config, issuer *identity.Authority, role identity.Role) bool {
		addr := serveTCP(t, newFake(t, 0), grpc.Creds(credentials.NewTLS(&tls.Config{Certificates: certificate(t, issuer, role, "lk1")})))
		cfg, err := Config{Cluster: fakeClusterName, Node: "n1", Servers: []string{addr}, BootID: "b", TLS: own}.withDefaults()
		wantErr(t, err, nil)
		cfg.TLS.NextProtos = []string{"h2"}
		conn, err := tls.Dial("tcp", addr, cfg.TLS)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	}
	fromFiles, err := TLSFiles(certificateFiles(t, ca, identity.Node))
	wantErr(t, err, nil)
	for _, own := range []*tls.Config{{RootCAs: pool}, fromFiles} {
		wantEqual(t, "server accepted", accepts(own, ca, identity.Server), true)
		wantEqual(t, "node accepted", accepts(own, ca, identity.Node), false)
		wantEqual(t, "other cluster accepted", accepts(own, other, identity.Server), false)
		wantEqual(t, "unknown CA accepted", accepts(own, newAuthority(t, fakeClusterName), identity.Server), false)
	}
	strict := &tls.Config{RootCAs: pool, VerifyConnection: func(tls.ConnectionState) error { return ErrInvalid }}
	wantEqual(t, "accepted against the caller's check", accepts(strict, ca, identity.Server), false)
	_, err = TLSFiles(certificateFiles(t, ca, identity.Server))
	wantErr(t, err, gulmerr.ErrBadConfig)
}

func TestConnect_PlainTextOnlyToLoopback(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1") // its dialer reaches only the fake
		for addr, want := range map[string]error{c.addr(0): nil, "192.0.2.1:40040": ErrInvalid} {
			conn, err := Internal().Machine(n).Connect(addr)
			if err == nil {
				err = conn.Close()
			}
			wantErr(t, err, want)
			cfg := c.config("n1")
			cfg.Servers = []string{addr}
			_, err = cfg.withDefaults()
			wantErr(t, err, want)
		}
	})
}
