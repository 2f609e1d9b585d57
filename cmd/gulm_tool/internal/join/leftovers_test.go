package join

import (
	"bytes"
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/internal/tool"
)

func TestJoin_RejectsEarlierData(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.write(s.host.path("var/lib/gulm/lost+found/1"), "")
		s.join(s.bundle("lk1"))
		s.write(s.host.path("var/lib/gulm/vote"), "")
		s.join(s.bundle("lk1"))
		s.write(s.host.file(".joining-server"), "") // interrupted after the start
		s.join(s.bundle("lk1"))

		s.newCluster("farm")
		_, err := s.host.join(s.bundle("lk1"))
		if advised := (*tool.Advised)(nil); !errors.As(err, &advised) || !strings.Contains(advised.Advice, "/var/lib/gulm-membership") {
			t.Errorf("%#v", err)
		}
		s.remove(s.host.file(""))
		s.rejects(s.bundle("lk1"), "/var/lib/gulm has the data")
		s.write(s.host.file("lock_gulmd.toml"), `data_dir = "/srv/gulm"`)
		s.write(s.host.path("srv/gulm/vote"), "")
		s.rejects(s.bundle("lk1"), "/srv/gulm has the data")
		s.host.keepData = true
		s.join(s.bundle("lk1"))
	})
}

func TestJoin_WarnsOfDisabledAndRunningUnits(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.newMachine("lk1", netip.MustParseAddr("192.0.2.1"))
		s.write(s.host.path("gulm_noded.active"), "")
		b := s.bundle("lk1")
		if r := s.join(b); !slices.Equal(r.Started, []string{"lock_gulmd"}) {
			t.Errorf("%+v", r)
		}
		s.warned("systemctl restart gulm_noded")
		s.join(b)
		s.warned("")

		s.remove(s.host.path("lock_gulmd.enabled"))
		s.calls()
		s.join(b)
		s.warned("delete /etc/gulm/*.ccs, empty /var/lib/gulm and /var/lib/gulm-membership")
		if calls := s.actions(); calls != "" {
			t.Errorf("calls:\n%s", calls)
		}
		s.remove(s.host.file("cluster.ccs"), s.host.file("nodes.ccs"), s.host.file("fence.ccs"))
		if r := s.join(b); !slices.Equal(r.Started, []string{"lock_gulmd"}) {
			t.Errorf("%+v", r)
		}
		s.warned("")
	})
}

func TestJoin_ComparesServers(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		local := func(servers string) {
			s.newMachine("fs2", netip.MustParseAddr("192.0.2.2"))
			s.write(s.host.file(bundle.NodeSettings), "servers = "+servers)
		}
		for _, servers := range []string{`["192.0.2.9"]`, `["192.0.2.1:7", "2001:db8::1"]`, `"192.0.2.9"`, `[]`} {
			local(servers)
			s.rejects(s.bundle("fs2"), "lock servers are [192.0.2.1:40040]")
		}
		for servers, warning := range map[string]string{`["old", "192.0.2.1:40040"]`: "", `"192.0.2.9,192.0.2.1"`: "", `["old"]`: "keeps servers = [old]"} {
			local(servers)
			s.join(s.bundle("fs2"))
			s.warned(warning)
		}
	})
}

func TestBundle_KeepsKeys(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		t.Setenv("COLUMNS", "1000")
		// The credentials of fs2 are moved there by hand.
		s.newMachine("fs2")
		for _, name := range []string{"node.pem", "node.key"} {
			s.write(s.host.file(name), string(s.bundle("fs2").Files[name]))
		}
		s.remove(s.dir + "/node-fs2.key")
		if out := s.cert("bundle fs2"); !strings.Contains(out, "cert issue --replace node/fs2") || s.bundle("fs2").Files["node.key"] != nil {
			t.Error(out)
		}
		if r := s.join(s.bundle("fs2")); !slices.Equal(r.Started, []string{"gulm_noded"}) {
			t.Errorf("%+v", r)
		}

		key := func() []byte { return must(os.ReadFile(s.dir + "/node-lk1.key")) }
		first := key()
		for _, due := range []func(){func() { time.Sleep(820 * 24 * time.Hour) }, func() { s.cert("renew ca") }} {
			due()
			if out := s.cert("bundle lk1 fs2"); !strings.Contains(out, "node/lk1: valid until") || !bytes.Equal(key(), first) {
				t.Errorf("want a renewal for the same key:\n%s", out)
			}
			s.join(s.bundle("fs2"))
		}
		for _, commands := range [][]string{{"revoke node/lk1"}, {"revoke node/lk1", "renew ca", "revoke ca --force"}} {
			revoked := key()
			for _, command := range commands {
				s.cert(command)
			}
			if s.cert("bundle lk1"); bytes.Equal(key(), revoked) {
				t.Errorf("%q: the revoked key is used again", commands)
			}
		}
	})
}

func TestBundle_WarnsAfterEdits(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		if out := s.cert("bundle"); strings.Contains(out, "warning") {
			t.Error(out)
		}
		t.Setenv("COLUMNS", "1000")
		s.write(s.dir+"/cluster.ccs", `cluster { name = "farm" lock_gulm { servers = ["fs2"] } }`)
		s.write(s.dir+"/nodes.ccs", strings.Replace(string(must(os.ReadFile(s.dir+"/nodes.ccs"))), "lk1", "fs3", 1))
		if out := s.cert("bundle"); !strings.Contains(out, `cert bundle fs3 fs2"`) || !strings.Contains(out, "lk1 is not in nodes.ccs") {
			t.Error(out)
		}
		s.cert("bundle fs3 fs2")
		if out := s.cert("bundle"); strings.Contains(out, "missing") || s.bundle("fs2").Files["server.key"] == nil {
			t.Error(out)
		}
	})
}
