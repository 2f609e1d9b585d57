package join

import (
	"crypto/x509"
	"os"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/cmd/proctest"
)

// secondOperator returns a copy of the operator's directory.
func (s *site) secondOperator() *site {
	other := &site{t: s.t, dir: proctest.MemoryDir(s.t)}
	for _, e := range must(os.ReadDir(s.dir)) {
		s.write(other.dir+"/"+e.Name(), string(must(os.ReadFile(s.dir+"/"+e.Name()))))
	}
	return other
}

func (s *site) certificate(name string) *x509.Certificate {
	leaf, _, err := leafOf(must(os.ReadFile(s.dir + "/" + name + ".pem")))
	return must(leaf, err)
}

// wantRevoked checks what the machine's lock server makes of certificates.
func (s *site) wantRevoked(want bool, certs ...*x509.Certificate) {
	s.t.Helper()
	for _, c := range certs {
		if must(s.credentials("server")).Revoked(c) != want {
			s.t.Errorf("%s: revoked is not %v", c.Subject, want)
		}
	}
}

func TestRevoke_WhicheverCopyIssued(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.cert("issue admin/x observer/x")
		known := s.certificate("admin-x")
		for range 2 { // the second round revokes the replacement
			stale := s.secondOperator()
			stale.cert("renew admin/x")
			stale.cert("issue admin/unknown")
			s.cert("revoke --force admin/x admin/unknown")
			s.join(s.bundle("lk1"))
			s.cert("issue --replace admin/x")
			s.wantRevoked(false, s.certificate("admin-x"), s.certificate("observer-x"))
			s.wantRevoked(true, stale.certificate("admin-x"), stale.certificate("admin-unknown"))

			time.Sleep(48 * time.Hour)
			for _, command := range []string{"renew --all", "issue --replace admin/x"} {
				stale.cert(command)
				s.wantRevoked(true, stale.certificate("admin-x"))
				s.rejects(stale.bundle("lk1"), "undo a revocation")
			}
			s.cert("renew admin/x")
			s.wantRevoked(false, s.certificate("admin-x"))
		}
		// All that an earlier release looks at.
		s.wantRevoked(true, &x509.Certificate{RawIssuer: known.RawIssuer, SerialNumber: known.SerialNumber})
	})
}

func TestRevoke_TwoCopiesLoseNothing(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.cert("issue admin/a admin/b")
		other := s.secondOperator()
		s.cert("revoke admin/a")
		s.join(s.bundle("lk1"))
		other.cert("revoke admin/b")
		for _, from := range []*site{other, s, other} {
			time.Sleep(time.Minute)
			from.cert("renew --all")
			s.join(from.bundle("lk1"))
			s.warned("revoke --from")
			s.wantRevoked(true, other.certificate("admin-a"), s.certificate("admin-b"))
			if again := s.join(from.bundle("lk1")); len(again.Files) > 0 {
				t.Errorf("a second run has written %q", again.Files)
			}
		}
		s.warnings.Reset()
		other.cert("revoke --from " + s.host.file("ca.pem"))
		other.cert("issue --replace admin/a")
		s.join(other.bundle("lk1"))
		s.warned("")
		s.wantRevoked(true, s.certificate("admin-a"), s.certificate("admin-b"))
		s.wantRevoked(false, other.certificate("admin-a"))

		other.newCluster("farm")
		var out strings.Builder
		if tool.Main([]string{"revoke", "--dir", s.dir, "--from", other.dir + "/ca.pem"}, nil, &out, &out, cert.Command) == 0 {
			t.Errorf("the file of another cluster is accepted: %s", &out)
		}
	})
}

func TestRevoke_FromAnOutdatedCopy(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		stale := s.secondOperator()
		s.cert("renew --all")
		s.cert("issue --replace server/lk1")
		s.join(s.bundle("lk1"))
		s.rejects(stale.bundle("lk1"), "the bundle is older")
		stale.cert("revoke node/fs2")
		s.join(stale.bundle("lk1"))
		s.warned("is newer")
		s.wantRevoked(true, s.certificate("node-fs2"))
		if !must(s.credentials("server")).Pair.Leaf.Equal(s.certificate("server-lk1")) {
			t.Error("the server is back at its older certificate")
		}
		stale.cert("renew ca")
		s.cert("renew ca")
		for _, command := range []string{"renew --all", "revoke --force admin/x", "revoke ca"} {
			if !strings.Contains(stale.cert(command), "missing") || strings.Contains(s.cert(command), "missing") {
				t.Errorf("%s must warn of fs2 only where that has no certificate", command)
			}
		}
	})
}

func TestRevoke_OutlastsTheCA(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.cert("issue admin/a admin/b")
		other := s.secondOperator()
		s.cert("revoke admin/a")
		s.join(s.bundle("lk1"))
		for _, command := range []string{"revoke admin/b", "renew ca", "renew"} {
			other.cert(command)
			s.join(other.bundle("lk1"))
		}
		other.cert("revoke ca")
		s.rejects(other.bundle("lk1"), "undo a revocation")
		s.cert("renew admin/b")
		if out := other.cert("show " + other.dir + "/ca.pem " + s.dir + "/admin-b.pem"); !strings.Contains(out, "revoked") {
			s.t.Error(out)
		}
		other.cert("revoke --from " + s.host.file("ca.pem"))
		s.join(other.bundle("lk1"))
		s.wantRevoked(true, other.certificate("admin-a"))
		s.wantRevoked(false, other.certificate("admin-admin"))
	})
}

func TestRenew_SkipsRemovedMachinesAndRoles(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.cert("issue node/gone server/fs2")
		s.cert("renew ca")
		for _, command := range []string{"renew", "renew --all"} {
			out := s.cert(command)
			for name, want := range map[string]bool{"node/gone": false, "server/fs2": false, "node/fs2": true, "server/lk1": true, "admin/admin": true} {
				if strings.Contains(out, name+": valid") != want || strings.Contains(out, "skipped "+name) == want {
					t.Errorf("%s, %s:\n%s", command, name, out)
				}
			}
		}
		s.cert("revoke ca")
		s.newMachine("fs2")
		s.join(s.bundle("fs2"))
		if out := s.cert("renew node/gone"); !strings.Contains(out, "node/gone: valid") {
			t.Error(out)
		}
	})
}

func TestRenew_FormerServerStaysANode(t *testing.T) {
	for name, outdate := range map[string]func(*site){
		"expired":    func(s *site) { time.Sleep(900 * 24 * time.Hour); s.cert("renew --all") },
		"CA dropped": func(s *site) { s.cert("renew ca"); s.cert("renew"); s.join(s.bundle("lk1")); s.cert("revoke ca") },
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.join(s.bundle("lk1"))
				s.write(s.dir+"/cluster.ccs", `cluster { name = "farm" lock_gulm { servers = ["fs2"] } }`)
				outdate(s)
				s.join(s.bundle("lk1"))
				if err := must(s.credentials("node")).Check(x509.ExtKeyUsageClientAuth); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
