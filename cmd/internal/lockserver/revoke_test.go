//go:build e2e

package lockserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
)

// revoke adds a certificate to the revocation list of the CA file.
func (f *farm) revoke(cert *x509.Certificate) {
	f.T.Helper()
	f.Must(f.ca.Revoke(cert))
	testbed.WriteCA(f.T, f.Cert(identity.Admin, localcluster.Admin).CA, f.ca)
}

// newTLSFarm is newFarm with TLS. The test runs alone unless clusters are light: beside other clusters, a handshake under
// the race detector can take longer than a client waits.
func newTLSFarm(t *testing.T, settings string) *farm {
	t.Helper()
	if testbed.IsLight() {
		t.Parallel()
	}
	return newSerialFarm(t, localcluster.Config{TLS: true, Settings: settings})
}

// startCertified starts servers with TLS, and returns their master and the certificates of the servers and of fs01.
// No two of them expire at the same time.
func startCertified(t *testing.T, settings string) (f *farm, master string, issued map[string]*x509.Certificate) {
	t.Helper()
	f = newTLSFarm(t, settings)
	issued = map[string]*x509.Certificate{"fs01": f.renew(identity.Node, "fs01", f.ca, f.ca)}
	// A login's parallel handshakes would show the old certificate while one of them reads the new files.
	_, err := f.Machine("fs01").ClientConfig().TLS.GetClientCertificate(&tls.CertificateRequestInfo{Version: tls.VersionTLS13})
	f.Must(err)
	for _, name := range f.Servers {
		f.ca.Lifetime += time.Hour
		issued[name] = f.renew(identity.Server, name, f.ca, f.ca)
	}
	return f, f.StartServers(), issued
}

// event waits for an event of a kind and returns its error.
func (f *farm) event(node *client.Node, kind client.EventKind) error {
	f.T.Helper()
	timeout := time.After(proctest.Deadline)
	for {
		select {
		case e, open := <-node.Events():
			if !open {
				f.T.Fatalf("the node has ended before the event %v", kind)
			}
			if e.Kind == kind {
				return e.Err
			}
		case <-timeout:
			f.T.Fatalf("no event %v", kind)
		}
	}
}

// TestCertificates_revokedNode: the stream of a revoked node ends, with the reason on both sides, and it gets no other.
func TestCertificates_revokedNode(t *testing.T) {
	f, master, issued := startCertified(t, testbed.ShortExpiry)
	node := f.Login("fs01")
	status, err := f.Status(master)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := status.GetCertificateEndsMs(), issued[master].NotAfter.UnixMilli(); got != want {
		t.Errorf("the certificate of %s ends at %d, want %d", master, got, want)
	}
	for _, n := range status.GetNodes() {
		if want := issued["fs01"].NotAfter.UnixMilli(); n.GetName() == "fs01" && n.GetCertificateEndsMs() != want {
			t.Errorf("the certificate of fs01 ends at %d, want %d", n.GetCertificateEndsMs(), want)
		}
	}

	if _, err := node.Join(t.Context(), "data", client.JoinOptions{}); err != nil {
		t.Fatal(err)
	}
	f.revoke(issued["fs01"])
	const reason = "certificate of node/fs01 is revoked"
	if err := f.event(node, client.EventDisconnected); !errors.Is(err, gulmerr.ErrPermission) || !strings.Contains(err.Error(), reason) {
		t.Errorf("the stream ended with %v", err)
	}
	if err := f.event(node, client.EventLost); err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("the locks were lost with %v", err)
	}
	f.WaitLog(f.Procs[master], "stream ended, its certificate does not count any more")
	f.WaitFenced(master, "fs01")

	t.Log("with a new certificate it is let in again")
	f.Must(f.Machine("fs01").PowerCut())
	f.renew(identity.Node, "fs01", f.ca, f.ca)
	if err := f.Login("fs01").Logout(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestCertificates_revokedServer: the other lock servers do without a revoked one, also if it was the master, and it
// logs why.
func TestCertificates_revokedServer(t *testing.T) {
	f, first, issued := startCertified(t, testbed.LongExpiry)
	f.revoke(issued[first])
	proctest.Eventually(f.T, func() string {
		for _, name := range f.Standbys(first) {
			s, err := f.Status(name)
			if err == nil && s.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER {
				return ""
			}
		}
		return first + " is still the master"
	})
	f.WaitLog(f.Procs[first], "certificate of server/"+first+" is revoked")
}

// TestCertificates_refusedHandshake: both sides log why a node is refused.
func TestCertificates_refusedHandshake(t *testing.T) {
	f, master, _ := startCertified(t, testbed.LongExpiry)
	f.renew(identity.Node, "fs01", testbed.NewCA(t), f.ca)
	cfg := f.Machine("fs01").ClientConfig()
	cfg.Servers = []string{f.Machine(master).Core}
	for range 20 { // each time, although the connection is closed at once
		_, err := f.dialAs(master, cfg.TLS).Status(t.Context(), &gulmv1.StatusRequest{})
		if err == nil || !strings.Contains(err.Error(), "unknown certificate authority") {
			t.Fatalf("the node is refused with %v", err)
		}
	}
	// Dial retries, and reports its last complete attempt. End it by attempts, not by time: a busy host delays handshakes.
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	var attempts atomic.Int32
	cfg.ProbeLimit = proctest.Deadline
	cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		if attempts.Add(1) > 3 {
			cancel()
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	_, err := client.Dial(ctx, cfg)
	if err == nil || !strings.Contains(err.Error(), "unknown certificate authority") {
		t.Errorf("the login ends with %v", err)
	}
	f.WaitLog(f.Procs[master], `msg="handshake refused" address=127.0.0.1`)
	f.WaitLog(f.Procs[master], "certificate signed by unknown authority")
	f.Stop(master)
}

// TestCertificates_missedRevocation: a server that was off rejects a revoked administrator although its CA file is old,
// also when it later starts alone.
func TestCertificates_missedRevocation(t *testing.T) {
	f := newTLSFarm(t, testbed.LongExpiry)
	standbys := f.Standbys(f.StartServers())
	stale, old := standbys[0], f.Path("cert", "old-ca.pem")
	testbed.WriteCA(t, old, f.ca)
	former, valid := f.ca.Issue("gulm://farm/admin/former"), f.ca.Issue("gulm://farm/admin/valid")
	// rejects waits for the stale server's first answer to a certificate.
	rejects := func(pair tls.Certificate) bool {
		ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
		defer cancel()
		_, err := f.dialAs(stale, f.ca.Dialer(pair)).Status(ctx, &gulmv1.StatusRequest{}, grpc.WaitForReady(true))
		if err != nil && !strings.Contains(err.Error(), "is revoked") {
			t.Fatal(err)
		}
		return err != nil
	}
	if rejects(former) {
		t.Fatal("rejected before the revocation")
	}
	f.Kill(stale)
	f.revoke(former.Leaf)

	f.WaitLog(f.StartServer(stale, "--tls-ca", old), "revocations received")
	if !rejects(former) || rejects(valid) {
		t.Error("the server does not apply what it has received")
	}
	proctest.Eventually(t, func() string {
		if _, err := os.Stat(filepath.Join(f.Machine(stale).DataDir, "revocations.pem")); err != nil {
			return err.Error()
		}
		return ""
	})

	for _, name := range f.Servers {
		f.Kill(name)
	}
	f.StartServer(stale, "--tls-ca", old)
	if !rejects(former) || rejects(valid) {
		t.Error("the server has forgotten the revocation")
	}
}
