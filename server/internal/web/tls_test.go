package web

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/proto/identity"
)

// Only a loopback address serves plain HTTP. Other addresses need a valid certificate.
func TestPort_RejectsUntrustedCallers(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ca, err := identity.NewAuthority("farm7", time.Hour)
	must(err)
	foreign, err := identity.NewAuthority("farm7", time.Hour)
	must(err)
	id := identity.ID{Cluster: "farm7", Role: identity.Observer, Name: "bob"}
	issue := func(a *identity.Authority) *tls.Certificate {
		key, err := identity.NewKey()
		must(err)
		cert, err := a.Issue(id, key.Public(), time.Hour)
		must(err)
		return &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
	}
	valid, revoked := issue(ca), issue(ca)
	must(ca.Revoke(revoked.Leaf))
	cas, err := identity.ParseAuthorities(ca.CAFile())
	must(err)
	own := &identity.Credentials{ID: id, Pair: valid, Authorities: cas}

	for name, c := range map[string]struct {
		address string
		cert    *tls.Certificate
		want    bool
	}{
		"plain on loopback": {"127.0.0.1:1", nil, true},
		"plain elsewhere":   {"0.0.0.0:1", nil, false},
		"plain, no host":    {":1", nil, false},
		"valid":             {":1", valid, true},
		"revoked":           {":1", revoked, false},
		"other CA":          {":1", issue(foreign), false},
	} {
		p := New(Config{Address: c.address, Log: slog.New(slog.DiscardHandler), Credentials: func() *identity.Credentials { return own }})
		p.Handle("/", Monitors, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		if got := reads(t, p, c.cert); got != c.want {
			t.Errorf("%s: page is served: %v", name, got)
		}
	}
}

// reads reports whether a caller gets the page over a connection in memory; without a certificate it uses plain HTTP.
func reads(t *testing.T, p *Port, cert *tls.Certificate) bool {
	port := bufconn.Listen(1 << 16)
	ctx, cancel := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	defer serving.Wait()
	defer cancel()
	serving.Go(func() { p.serve(ctx, port) })
	conn, err := port.Dial()
	if err != nil {
		t.Fatal(err)
	}
	if cert != nil {
		show := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
		conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true, GetClientCertificate: show})
	}
	defer func() { _ = conn.Close() }()
	_, _ = io.WriteString(conn, "GET / HTTP/1.0\r\nHost: localhost\r\n\r\n")
	reply, _ := io.ReadAll(conn) // a rejected handshake has no reply
	return bytes.HasPrefix(reply, []byte("HTTP/1.0 200"))
}
