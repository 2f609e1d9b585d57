package web_test

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/proto/identity"
	"lock_gulmd/server/internal/web"
)

// TestPort_local: a loopback port only answers to names of the machine itself, and only reads.
func TestPort_local(t *testing.T) {
	p := web.New(web.Config{Address: "127.0.0.1:1"})
	p.Handle("/page", web.Viewers, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "text") }))
	for _, c := range []struct {
		method, host, path string
		want               int
	}{
		{"GET", "localhost:8080", "/page", http.StatusOK},
		{"HEAD", "127.0.0.1:1", "/page", http.StatusOK},
		{"GET", "[::1]:1", "/page", http.StatusOK},
		{"GET", "192.0.2.1", "/page", http.StatusOK},
		{"GET", "evil.example.com", "/page", http.StatusMisdirectedRequest},
		{"GET", "localhost.example.com:1", "/page", http.StatusMisdirectedRequest},
		{"POST", "localhost", "/page", http.StatusMethodNotAllowed},
		{"GET", "localhost", "/other", http.StatusNotFound},
	} {
		r := httptest.NewRequest(c.method, "http://"+c.host+c.path, nil)
		w := httptest.NewRecorder()
		p.AsOwner().ServeHTTP(w, r)
		if w.Code != c.want {
			t.Errorf("%s %s%s: %d, want %d", c.method, c.host, c.path, w.Code, c.want)
		}
		if policy := w.Header().Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'") {
			t.Errorf("%s %s%s: content policy %q", c.method, c.host, c.path, policy)
		}
	}
}

// credentials issues a certificate of a cluster and reads it as a process does.
func credentials(t *testing.T, a *identity.Authority, name string) *identity.Credentials {
	t.Helper()
	id, err := identity.Parse("farm7", name)
	if err != nil {
		t.Fatal(err)
	}
	key, err := identity.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := a.Issue(id, key.Public(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	text, err := identity.EncodeKey(key)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	files := identity.Files{Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key"), CA: filepath.Join(dir, "ca")}
	for path, data := range map[string][]byte{files.Cert: identity.EncodeCertificate(cert), files.Key: text, files.CA: a.CAFile()} {
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out, err := files.Read()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestPort_certificates: other addresses than loopback ones are encrypted, and ask for a role.
func TestPort_certificates(t *testing.T) {
	a, err := identity.NewAuthority("farm7", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	own := credentials(t, a, "server/lk1")
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(free.Addr().String())
	_ = free.Close()

	p := web.New(web.Config{
		Address: "0.0.0.0:" + port, Server: "lk1", Log: slog.New(slog.DiscardHandler),
		Credentials: func() *identity.Credentials { return own },
	})
	text := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "text") })
	p.Handle("/page", web.Viewers, text)
	p.Handle("/metrics", web.Monitors, text)
	p.Handle("/health", web.Public, text)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { p.Run(ctx) })
	defer running.Wait()
	defer cancel()

	for _, c := range []struct {
		caller, path string
		want         int
		text         string
	}{
		{"", "/page", http.StatusForbidden, "gulm_tool cert issue observer/NAME"},
		{"", "/metrics", http.StatusForbidden, "gulm_tool cert issue observer/NAME"},
		{"observer/monitor", "/metrics", http.StatusOK, "text"},
		{"", "/health", http.StatusOK, "text"},
		{"node/fs01", "/page", http.StatusForbidden, "certificate of node/fs01 does not permit this page"},
		{"observer/monitor", "/page", http.StatusOK, "text"},
		{"admin/anna", "/page", http.StatusOK, "text"},
	} {
		cfg := &tls.Config{InsecureSkipVerify: true} // the name of the server is not what is tested
		if c.caller != "" {
			cfg.Certificates = []tls.Certificate{*credentials(t, a, c.caller).Pair}
		}
		transport := &http.Transport{TLSClientConfig: cfg}
		client := http.Client{Transport: transport}
		reply, err := client.Get("https://127.0.0.1:" + port + c.path)
		for err != nil && strings.Contains(err.Error(), "connection refused") && t.Context().Err() == nil {
			reply, err = client.Get("https://127.0.0.1:" + port + c.path)
		}
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(reply.Body)
		_ = reply.Body.Close()
		if reply.StatusCode != c.want || !strings.Contains(string(body), c.text) {
			t.Errorf("%q reads %s: %d %q, want %d %q", c.caller, c.path, reply.StatusCode, body, c.want, c.text)
		}
		transport.CloseIdleConnections()
	}
}
