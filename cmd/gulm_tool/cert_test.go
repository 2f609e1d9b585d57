package main

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/diagnosis"
)

// serials are different in each run.
var serials = regexp.MustCompile(`"serial": "[0-9a-f]+"`)

// testCA is the folder of a CA.
type testCA struct {
	t   *testing.T
	dir string
}

// withCA runs a test with an empty folder, from the year 2000 on.
func withCA(t *testing.T, test func(t *testing.T, ca *testCA)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, &testCA{t, shortFolder(t)}) })
}

// run runs "gulm_tool cert" and compares what it writes.
func (ca *testCA) run(name string, code int, args ...string) {
	ca.t.Helper()
	r := run(append([]string{"cert", "--dir", ca.dir}, args...)...)
	r.Stdout = serials.ReplaceAllString(r.Stdout, `"serial": "SERIAL"`)
	golden(ca.t, &tooltest.Cluster{}, "cert/"+name, code, r)
}

// files returns the names of a certificate, its key and the CA.
func (ca *testCA) files(name string) identity.Files {
	return identity.Files{Cert: filepath.Join(ca.dir, name+".pem"), Key: filepath.Join(ca.dir, name+".key"), CA: filepath.Join(ca.dir, "ca.pem")}
}

// TestCert: the first certificates of a cluster, their renewal and a revocation.
func TestCert(t *testing.T) {
	withCA(t, func(t *testing.T, ca *testCA) {
		ca.run("none.txt", gulmerr.ExitUsage, "show")
		ca.run("init.txt", 0, "init", "farm7")
		ca.run("init_again.txt", gulmerr.ExitUsage, "init", "farm7")
		ca.run("issue.txt", 0, "issue", "server/lk1", "node/fs01", "admin/anna")
		ca.run("issue_again.txt", 0, "issue", "node/fs01")
		ca.run("issue_other_days.txt", gulmerr.ExitUsage, "issue", "observer/monitor", "node/fs01", "--days", "40")
		ca.run("issue.json", 0, "issue", "observer/monitor", "--days", "40", "--json")
		ca.run("show.txt", 0, "show")
		ca.run("show_file.txt", 0, "show", filepath.Join(ca.dir, "node-fs01.pem"))
		ca.run("show_key.txt", gulmerr.ExitUsage, "show", filepath.Join(ca.dir, "node-fs01.key"))
		ca.run("renew_none.txt", 0, "renew")

		time.Sleep(20 * 24 * time.Hour)
		ca.run("show_later.txt", 0, "show")
		ca.run("renew.txt", 0, "renew") // the one that ends soon
		ca.run("renew_unknown.txt", gulmerr.ExitUsage, "renew", "node/fs02")
		ca.run("revoke.txt", 0, "revoke", "node/fs01")
		ca.run("revoke_unknown.txt", gulmerr.ExitCode(gulmerr.ErrUnknownNode), "revoke", "server/lk1", "node/fs02") // lk1 stays valid
		ca.run("revoke_forced.txt", 0, "revoke", "--force", "node/fs02")
		ca.run("revoke_only_ca.txt", gulmerr.ExitUsage, "revoke", "ca")
		ca.run("renew_revoked.txt", gulmerr.ExitUsage, "renew", "node/fs01")
		ca.run("show.json", 0, "show", "--json")
		if _, err := ca.files("server-lk1").Read(); err != nil {
			t.Errorf("a lock server cannot use the files: %v", err)
		}
	})
}

// TestCert_modes: no other user can read a key after any command.
func TestCert_modes(t *testing.T) {
	withCA(t, func(t *testing.T, ca *testCA) {
		for _, args := range [][]string{{"init", "farm7"}, {"issue", "node/fs01"}, {"issue", "--replace", "node/fs01"}, {"renew", "ca"}, {"renew"}, {"revoke", "node/fs01"}, {"revoke", "ca"}} {
			if r := run(append([]string{"cert", "--dir", ca.dir}, args...)...); r.Code != 0 {
				t.Fatalf("%q: %s", args, r.Stderr)
			}
			entries, err := os.ReadDir(ca.dir)
			if err != nil {
				t.Fatal(err)
			}
			for _, entry := range entries {
				info, err := entry.Info()
				if err != nil {
					t.Fatal(err)
				}
				want := os.FileMode(0o644)
				if filepath.Ext(entry.Name()) == ".key" {
					want = 0o600
				}
				if info.Mode() != want {
					t.Errorf("after %q: %s has mode %v, want %v", args, entry.Name(), info.Mode(), want)
				}
			}
		}
	})
}

// TestCert_newCA: at each step of the replacement of a CA, the certificates that a machine has are believed by
// one that is a step behind or ahead.
func TestCert_newCA(t *testing.T) {
	withCA(t, func(t *testing.T, ca *testCA) {
		ca.run("init.txt", 0, "init", "farm7")
		ca.run("issue.txt", 0, "issue", "server/lk1", "node/fs01", "admin/anna")
		step := func() *identity.Credentials {
			t.Helper()
			c, err := ca.files("server-lk1").Read()
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
		steps := []*identity.Credentials{step()}
		ca.run("renew_ca.txt", 0, "renew", "ca")
		steps = append(steps, step())
		ca.run("revoke_ca_early.txt", gulmerr.ExitUsage, "revoke", "ca")
		ca.run("renew_all.txt", 0, "renew")
		steps = append(steps, step())
		ca.run("revoke_ca.txt", 0, "revoke", "ca")
		steps = append(steps, step())

		for i := range steps[1:] {
			for _, pair := range [][2]*identity.Credentials{{steps[i], steps[i+1]}, {steps[i+1], steps[i]}} {
				c := *pair[0]
				c.Authorities = pair[1].Authorities
				if err := c.Check(x509.ExtKeyUsageServerAuth); err != nil {
					t.Errorf("steps %d and %d: %v", i, i+1, err)
				}
			}
		}
	})
}

// TestCert_realServer: what the quick start writes is all that a lock server, a node and an operator need.
func TestCert_realServer(t *testing.T) {
	c := realCluster(t, 1, true)
	ca := &testCA{t, c.Path("cert")}
	c.Must(os.RemoveAll(ca.dir))
	for _, args := range [][]string{{"init", "farm7"}, {"issue", "server/lk1", "node/fs01", "admin/admin", "--days", "20"}} {
		if r := run(append([]string{"cert", "--dir", ca.dir}, args...)...); r.Code != 0 {
			t.Fatalf("%q: %s", args, r.Stderr)
		}
	}
	c.StartServer("lk1")
	asAdmin := append(c.ToolArgs(), "status")
	eventually(t, "a master serves", func(r tooltest.Result) bool { return r.Code == 0 }, asAdmin...)

	n := c.Login("fs01")
	r := run(asAdmin...)
	for _, want := range []string{"CERT EXPIRY", "Certificates expire soon: renew them.", "server/lk1 on ", "node/fs01 on ", "admin/admin on "} {
		if !strings.Contains(strings.Join(strings.Fields(r.Stdout), " "), want) {
			t.Errorf("status does not say %q:\n%s", want, r.Stdout)
		}
	}
	if err := n.Logout(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestCert_revokedStaysRevoked: a revocation outlasts the CA whose list had it.
func TestCert_revokedStaysRevoked(t *testing.T) {
	withCA(t, func(t *testing.T, ca *testCA) {
		for _, args := range [][]string{
			{"init", "farm7"}, {"issue", "node/kept", "node/stolen"}, {"revoke", "node/stolen"}, {"renew", "ca"}, {"renew"}, {"revoke", "ca"}, {"renew", "--all"},
		} {
			if r := run(append([]string{"cert", "--dir", ca.dir}, args...)...); r.Code != 0 {
				t.Fatalf("%v: %+v", args, r)
			}
		}
		for name, want := range map[string]bool{"node-kept": true, "node-stolen": false} {
			c, err := ca.files(name).Read()
			if err == nil {
				err = c.Check(x509.ExtKeyUsageClientAuth)
			}
			if (err == nil) != want {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestCert_RenewalFailsUntilTheCAIsRotated(t *testing.T) {
	withCA(t, func(t *testing.T, ca *testCA) {
		want := func(code int, warning, args string) {
			t.Helper()
			r := run(append([]string{"cert", "--dir", ca.dir}, strings.Fields(args)...)...)
			if r.Code != code || !strings.Contains(r.Stderr, warning) || warning == "" && r.Stderr != "" {
				t.Fatalf("cert %s: %+v", args, r)
			}
		}
		wantRemedy := func(command string) {
			t.Helper()
			own, err := ca.files("admin-anna").Read()
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			for _, p := range newView(nil, nil, ownCertificates(own)...).problems {
				if p.Kind == diagnosis.KindCertificate && strings.Contains(p.Effect, "admin/anna") {
					got = p.Steps[0].Command
				}
			}
			if got != command {
				t.Errorf("status advises %q, want %q", got, command)
			}
		}
		want(0, "", "init farm7 --days 100")
		want(0, "", "issue admin/anna --days 3")
		wantRemedy("gulm_tool cert renew")
		want(0, "outlast the CA", "renew")
		wantRemedy("")
		want(gulmerr.ExitUsage, "gulm_tool cert renew ca", "renew --all")
		time.Sleep(80 * 24 * time.Hour)
		wantRemedy("gulm_tool cert renew ca")
		want(gulmerr.ExitUsage, "gulm_tool cert renew ca", "renew")
		want(0, "", "renew ca")
		want(0, "", "renew")
		wantRemedy("")
	})
}
