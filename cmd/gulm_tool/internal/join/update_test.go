package join

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/internal/settings"
)

func (s *site) replace(path, old, with string) {
	s.write(path, strings.ReplaceAll(string(must(os.ReadFile(path))), old, with))
}

// correct edits a file in the operator's directory, and returns the new bundle of lk1.
func (s *site) correct(name, old, with string) *bundle.Bundle {
	s.replace(s.dir+"/"+name, old, with)
	s.cert("bundle")
	return s.bundle("lk1")
}

func (s *site) contains(name, text string, want bool) {
	s.t.Helper()
	if got := must(content(s.host.file(name))); bytes.Contains(got, []byte(text)) != want {
		s.t.Errorf("%s has %q: %v, want %v\n%s", name, text, !want, want, got)
	}
}

func TestUpdate_CorrectsAndSaysWhenToRestart(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.join(s.bundle("lk1"))
		for _, x := range []struct{ file, old, with, restart string }{
			{"nodes.ccs", "nodes {", "nodes { # comment", ""},
			{"nodes.ccs", `2.2"`, `2.7"`, "lock_gulmd"},
			{"nodes.ccs", "2.1", "2.9", "lock_gulmd gulm_noded"},
			{"fence.ccs", "fence_manual", "fence_watchdog", "lock_gulmd gulm_noded"},
			{"fence.ccs", "fence_watchdog", "fence_manual", "lock_gulmd gulm_noded"},
		} {
			old, b := s.bundle("lk1"), s.correct(x.file, x.old, x.with)
			if r := s.join(b); strings.Join(r.Restart, " ") != x.restart || len(r.Kept) > 0 {
				t.Errorf("%s: %+v", x.with, r)
			}
			s.contains(x.file, x.with, true)
			s.contains(bundle.NodeSettings, string(findLine(b.Files[bundle.NodeSettings], keyServers)), true)
			s.contains(bundle.NodeSettings, keyWatchdog, x.with == "fence_watchdog")
			s.rejects(old, "the bundle is older")
		}
		s.host.hostname = "vm-17"
		s.join(s.bundle("lk1"))
		s.contains("../default/lock_gulmd", "GULM_NAME=lk1\n", true)
	})
}

func TestUpdate_KeepsLocalEdits(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.join(s.correct("fence.ccs", "fence_manual", "fence_watchdog"))
		settings := s.host.file(bundle.NodeSettings)
		s.replace(settings, `watchdog = "/dev/watchdog"`, `group = "app"`)
		s.replace(s.host.file("cluster.ccs"), "cluster {", "# mine\ncluster {")
		for _, to := range []string{"2.11", "2.1"} {
			if r := s.join(s.correct("nodes.ccs", "2.1", to)); len(r.Kept) != 2 {
				t.Errorf("%+v", r)
			}
			s.warned("cluster.ccs has local edits")
			s.contains(bundle.NodeSettings, "servers = [\"192.0.2.11\"]\ngroup = \"app\"\n", true)
			s.contains(bundle.NodeSettings, keyWatchdog, false)
			s.contains("cluster.ccs", "# mine", true)
		}
		s.replace(settings, "192.0.2.11", "192.0.2.200")
		s.remove(s.host.file("cluster.ccs"))
		s.join(s.correct("nodes.ccs", "2.11", "2.12"))
		s.warned(`the bundle has servers = ["192.0.2.12"]`)
		s.contains(bundle.NodeSettings, "192.0.2.200", true)
		s.contains("cluster.ccs", "farm", true)
	})
}

// Release 0.5.0 has installed a file with its byte order mark, and has included that in the checksum.
func TestUpdate_RecordOfAMarkedFile(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.join(s.bundle("lk1"))
		path := s.host.file("nodes.ccs")
		plain := must(content(path))
		marked := "\ufeff" + string(plain)
		s.write(path, marked)
		s.replace(s.host.file(recordFile), checksum(plain), fmt.Sprintf("%x", sha256.Sum256([]byte(marked))))
		if r := s.join(s.correct("nodes.ccs", "2.1", "2.9")); len(r.Kept) > 0 {
			t.Errorf("%+v", r)
		}
		s.contains("nodes.ccs", "2.9", true)
	})
}

func TestUpdate_OutdatedDirectoryOnlyRenews(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		copied := t.TempDir()
		must(0, os.CopyFS(copied, os.DirFS(s.dir)))
		s.join(s.correct("nodes.ccs", "2.1", "2.9"))
		time.Sleep(time.Hour)
		s.dir = copied
		s.cert("renew --all")
		b := s.bundle("lk1")
		s.join(b)
		s.warned("only its credentials are installed")
		s.contains("nodes.ccs", "2.9", true)
		s.contains("node.pem", string(b.Files["node.pem"]), true)
	})
}

func TestUpdate_WithoutARecord(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.join(s.bundle("lk1"))
		s.remove(s.host.file(recordFile))
		later := must(os.Stat(s.host.file("node.pem"))).ModTime().Add(time.Hour)
		for _, name := range []string{"fence.ccs", bundle.NodeSettings} {
			s.write(s.host.file(name), "# mine\n"+string(must(content(s.host.file(name)))))
			must(0, os.Chtimes(s.host.file(name), later, later))
		}
		s.join(s.correct("nodes.ccs", "2.1", "2.9"))
		s.warned("fence.ccs has local edits")
		s.contains("nodes.ccs", "2.9", true)
		s.contains("nodes.ccs"+backupSuffix, "2.1", true)
		s.contains("fence.ccs", "# mine", true)
		s.contains(bundle.NodeSettings, "# mine\nservers = [\"192.0.2.9\"]", true)
	})
}

func TestUpdate_InterruptionLeavesNoEdits(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		first, second, third := s.bundle("lk1"), s.correct("nodes.ccs", "2.1", "2.8"), s.correct("nodes.ccs", "2.8", "2.9")
		s.join(third)
		want := s.state()
		for n, more := 0, true; more; n++ {
			s.newMachine("lk1", netip.MustParseAddr("192.0.2.1"))
			s.join(first)
			more = s.interrupted(second, n)
			s.join(third)
			s.hasState(want)
		}
	})
}

func TestUpdate_NeverReturnsToAFormerCluster(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		old, restored := s.bundle("lk1"), s.correct("nodes.ccs", "2.1", "2.9")
		old.Revision = bundle.Revision{Version: 9, ClusterID: "a", Since: 1, Edited: 1}
		restored.Revision = bundle.Revision{Version: 5, ClusterID: "b", Since: 2, Edited: 2}
		s.join(old)
		s.join(restored)
		old.Revision.Since = 3
		s.rejects(old, "the bundle is older")
		s.remove(s.host.file("cluster.ccs"), s.host.file("nodes.ccs"), s.host.file("fence.ccs"), s.host.file(bundle.NodeSettings))
		s.rejects(old, "the bundle is older")
		s.join(restored)
	})
}

func TestUpdate_InterruptionLosesNoRestart(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		first, second := s.bundle("lk1"), s.correct("nodes.ccs", "2.1", "2.9")
		for n := 0; ; n++ {
			s.newMachine("lk1")
			s.join(first)
			if !s.interrupted(second, n) {
				break
			}
			if r, again := s.join(second), s.join(second); len(r.Restart) != 2 || len(again.Restart) > 0 {
				t.Errorf("after %d changes: restart %q, then %q", n, r.Restart, again.Restart)
			}
		}
	})
}

func TestUpdate_AfterAPull(t *testing.T) {
	for name, x := range map[string]struct {
		joined, offered  uint64
		edited, replaced bool
	}{
		"same version":   {1, 3, false, true},
		"older bundle":   {1, 2, false, false},
		"edited since":   {1, 4, true, false},
		"former cluster": {9, 9, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(_ *testing.T, s *site) {
				first, second, path := s.bundle("lk1"), s.correct("nodes.ccs", "2.1", "2.9"), s.host.file("nodes.ccs")
				first.Revision.Version, second.Revision.Version = x.joined, x.offered
				s.join(first)
				s.write(path, "# pulled\n"+string(first.Files["nodes.ccs"])+"\n# version 3 of the cluster's configuration\n")
				must(0, NotePull(s.host.file(""), 3))
				if x.edited {
					s.replace(path, "pulled", "mine")
				}
				s.join(second)
				s.contains("nodes.ccs", "2.9", x.replaced)
			})
		})
	}
}

// TestUpdate_RememberedServers: they spare the node a restart, unless they are of the cluster before a restore.
func TestUpdate_RememberedServers(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		first, second := s.bundle("lk1"), s.correct("nodes.ccs", "2.1", "2.9")
		second.Revision.ClusterID = "present"
		for id, stale := range map[string]bool{"present": false, "former": true} {
			s.newMachine("lk1")
			s.join(first)
			s.write(s.host.file("servers.json"), fmt.Sprintf(`{"cluster": "farm", "cluster_id": %q, "servers": ["192.0.2.9:40040"]}`, id))
			p := must(s.host.plan(second))
			p.remembered = settings.PeekKnownServers(s.host.file(""), "farm", nil) // plan does not look in a system image
			r := must(p.apply(&transaction{step: s.host.step}))
			if p.reportItems(r); slices.Contains(r.Restart, "gulm_noded") != stale {
				t.Errorf("%s cluster: restart %q", id, r.Restart)
			}
			s.contains("servers.json", id, !stale)
		}
	})
}

func TestUpdate_WatchdogWithoutARecord(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		with, without := s.correct("fence.ccs", "fence_manual", "fence_watchdog"), s.correct("fence.ccs", "fence_watchdog", "fence_manual")
		for _, recorded := range []bool{false, true} {
			s.newMachine("lk1")
			s.join(with)
			if s.remove(s.host.file(recordFile)); recorded {
				s.join(with)
			}
			settings, later := s.host.file(bundle.NodeSettings), must(os.Stat(s.host.file("node.pem"))).ModTime().Add(time.Hour)
			s.replace(settings, `watchdog = "/dev/watchdog"`, "")
			must(0, os.Chtimes(settings, later, later))
			s.join(with)
			s.warned("is kept; the bundle has watchdog")
			s.contains(bundle.NodeSettings, keyWatchdog, false)
		}
		s.newMachine("lk1")
		s.join(with)
		s.remove(s.host.file(recordFile))
		s.join(without)
		s.warned("is kept; the bundle has none")
		s.contains(bundle.NodeSettings, keyWatchdog, true)
	})
}
