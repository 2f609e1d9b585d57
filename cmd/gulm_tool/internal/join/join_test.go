//go:build e2e

package join

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/proto/host"
)

func TestJoin_InstallsChecksAndStarts(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.join(s.bundle("lk1"))
		uid, gid := serverIDs()
		own := fmt.Sprintf("%d:%d", os.Getuid(), os.Getgid())
		secret := fmt.Sprintf("600 %d:%d", uid, gid)
		files := map[string]string{
			"ca.pem": "644 " + own, "config.key": secret, "cluster.ccs": "644 " + own, "nodes.ccs": secret, "fence.ccs": secret, "gulm_noded.toml": "644 " + own,
			"server.pem": "644 " + own, "server.key": fmt.Sprintf("600 %d:%d", uid, gid), "node.pem": "644 " + own, "node.key": "600 " + own,
		}
		state := s.state()
		for name, access := range files {
			if got := state["/etc/gulm/"+name]; got != access+" "+string(s.bundle("lk1").Files[name]) {
				t.Errorf("%s is %.40q, want %s", name, got, access)
			}
		}
		if entries := must(os.ReadDir(s.host.file(""))); len(entries) != len(files)+1 || !strings.HasPrefix(state["/etc/gulm/"+recordFile], "600 ") || state["/etc/default"] != "" {
			t.Errorf("/etc/gulm has %v", entries)
		}
		const want = `lock_gulmd --check --config /etc/gulm --name lk1
gulm_noded --check --config /etc/gulm
systemctl is-enabled lock_gulmd
systemctl enable lock_gulmd
systemctl is-enabled gulm_noded
systemctl enable gulm_noded
systemctl is-active lock_gulmd
systemctl is-active gulm_noded
systemctl start --no-block lock_gulmd gulm_noded
`
		if got := s.calls(); got != want {
			t.Errorf("calls:\n%s", got)
		}
		if again := s.join(s.bundle("lk1")); len(again.Files) > 0 || s.actions() != "" {
			t.Errorf("the same bundle again: %+v", again)
		}
	})
}

// A new server has stored nothing, so --check would reject the defects of the cluster that it joins.
func TestJoin_ToleratesOnlyStoredDefects(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		for _, c := range []struct {
			agent           string
			hasRun, lenient bool
		}{{"fence_dummy", true, true}, {"fence_dummy", false, false}, {"fence_manual", true, false}} {
			s.write(s.dir+"/fence.ccs", fmt.Sprintf("fence_devices { me { agent = %q } }", c.agent))
			s.cert("bundle")
			s.newMachine("lk1")
			b := s.bundle("lk1")
			if c.hasRun {
				b.Files[bundle.MarkFile] = []byte(bundle.MarkText)
			}
			s.join(b)
			if calls := s.calls(); strings.Contains(calls, "--name lk1 --lenient") != c.lenient {
				t.Errorf("%+v: calls:\n%s", c, calls)
			}
		}
	})
}

func TestJoin_NamesAGuestWithoutProof(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		for device, isNamed := range map[string]bool{
			`agent = "fence_watchdog"`:                      !host.IsPhysical(),
			`agent = "fence_watchdog" never_paused = "yes"`: false,
			`agent = "fence_manual"`:                        false,
		} {
			s.write(s.dir+"/fence.ccs", "fence_devices { me { "+device+" } }")
			s.cert("bundle")
			s.newMachine("fs2")
			s.warnings.Reset()
			s.join(s.bundle("fs2"))
			if said := s.warnings.String(); strings.Contains(said, "node fs2 cannot be fenced") != isNamed {
				t.Errorf("%s: warnings: %s", device, said)
			}
		}
	})
}

func TestJoin_FindsItsMachine(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		address := netip.MustParseAddr("192.0.2.1")
		s.rejects(s.bundle("fs2"), `for the machine fs2 [192.0.2.2], but this is "lk1"`)
		s.newMachine("fs2", address)
		s.rejects(s.bundle("lk1"), "for the machine lk1")
		s.host.name = "fs2"
		s.rejects(s.bundle("lk1"), "not for fs2")

		s.newMachine("LK1.example.com")
		s.join(s.bundle("lk1"))
		s.host.name = "fs2"
		s.rejects(s.bundle("fs2"), "has joined as lk1")

		s.newMachine("vm-17", address)
		s.join(s.bundle("lk1"))
		if got := string(must(os.ReadFile(s.host.path("etc/default/lock_gulmd")))); got != "GULM_NAME=lk1\n" {
			t.Errorf("the lock server would not know its name: %q", got)
		}
		s.newMachine("vm-18")
		s.host.name = "fs2"
		s.join(s.bundle("fs2"))
	})
}

func TestJoin_RejectsAnotherCluster(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		ours := s.bundle("lk1")
		s.join(ours)
		time.Sleep(time.Hour)
		for _, name := range []string{"barn", "farm"} {
			s.newCluster(name)
			s.rejects(s.bundle("lk1"), "another cluster")
		}
		for file, other := range map[string]*bundle.Bundle{"node.key": s.bundle("lk1"), "node.pem": s.bundle("lk1"), "ca.pem": ours} {
			mixed := s.bundle("fs2")
			mixed.Files[file] = other.Files[file]
			s.newMachine("fs2")
			s.rejects(mixed, "is unusable")
		}
		time.Sleep(900 * 24 * time.Hour)
		s.rejects(s.bundle("fs2"), "has expired")
	})
}

func TestJoin_KeepsLocalFiles(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.write(s.host.file("fence.ccs"), "mine")
		s.rejects(s.bundle("lk1"), "fence.ccs exists")

		for local, want := range map[string]string{
			"\ufeff# servers = []\n[[socket]]\n": "servers = [\"192.0.2.1\"]\n# servers = []\n[[socket]]\n",
			"servers = [\"tunnel\"]":             "servers = [\"tunnel\"]",
		} {
			s.newMachine("fs2")
			s.write(s.host.file(bundle.NodeSettings), local)
			s.join(s.bundle("fs2"))
			if got := string(must(os.ReadFile(s.host.file(bundle.NodeSettings)))); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}

func TestJoin_ChangesNothingAfterAnError(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.write(s.host.path("lock_gulmd.enabled"), "")
		for _, call := range []string{"lock_gulmd --check", "gulm_noded --check", "systemctl enable gulm_noded", "systemctl start"} {
			s.write(s.bin+"/fail", call+"\n")
			s.rejects(s.bundle("lk1"), "it is broken")
		}
		s.write(s.bin+"/fail", "nothing\n")

		// Each change fails in turn: 16 of a first join, then the 11 that replace both keys and ca.pem.
		for _, changes := range []int{16, 11} {
			for n := range changes {
				s.host.step = func() error {
					if n--; n < 0 {
						return errors.New("disk full")
					}
					return nil
				}
				s.rejects(s.bundle("lk1"), "disk full")
			}
			s.host.step = func() error { return nil }
			s.join(s.bundle("lk1"))
			s.cert("revoke server/lk1 node/lk1")
			s.cert("issue --replace server/lk1 node/lk1")
		}
	})
}

func TestJoin_CompletesAfterAnInterruption(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		b := s.bundle("lk1")
		s.join(b)
		want := s.state()
		for n := 0; ; n++ {
			s.newMachine("lk1")
			if !s.interrupted(b, n) {
				break
			}
			s.join(b)
			s.hasState(want)
			calls := s.calls()
			if !strings.Contains(calls, "start --no-block lock_gulmd gulm_noded") {
				t.Errorf("after %d changes:\n%s", n, calls)
			}
		}
	})
}

// TestRenew_EveryStateWorks: wherever a renewal is interrupted, a daemon can start, and the next run completes it.
func TestRenew_EveryStateWorks(t *testing.T) {
	for name, commands := range map[string][]string{
		"same keys":      {"renew --all"},
		"new keys":       {"issue --replace server/lk1 node/lk1"},
		"new CA":         {"renew ca", "issue --replace server/lk1 node/lk1"},
		"old CA dropped": {"renew ca", "join", "renew", "revoke ca"},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				old := s.bundle("lk1")
				for _, command := range commands {
					if command == "join" {
						old = s.bundle("lk1")
						continue
					}
					s.cert(command)
				}
				b := s.bundle("lk1")
				s.join(b)
				want := s.state()
				for n, more := 0, true; more; n++ {
					s.newMachine("lk1")
					s.join(old)
					s.calls()
					more = s.interrupted(b, n)
					for _, role := range []string{"server", "node"} {
						c, err := s.credentials(role)
						if err == nil {
							err = c.Check(x509.ExtKeyUsageClientAuth)
						}
						if err != nil {
							t.Errorf("%s after %d changes: %v", role, n, err)
						}
					}
					s.join(b)
					s.hasState(want)
					if calls := s.actions(); calls != "" {
						t.Errorf("a renewal has run:\n%s", calls)
					}
				}
			})
		})
	}
}

func TestRenew_NeverGoesBack(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.join(s.bundle("lk1"))
		// All in the same second, and each bundle is older than the next in another way.
		for _, command := range []string{"renew node/lk1 --days 5", "issue --replace server/lk1", "revoke node/fs2", "renew ca", "renew", "revoke ca"} {
			old := s.bundle("lk1")
			s.cert(command)
			s.join(s.bundle("lk1"))
			s.rejects(old, "the bundle is older")
		}
	})
}

func TestRenew_ReplacesOnlyCredentials(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.join(s.bundle("lk1"))
		s.write(s.host.file("fence.ccs"), "edited")
		if err := os.Remove(s.dir + "/node-lk1.key"); err != nil { // the operator keeps no copy
			t.Fatal(err)
		}
		s.cert("renew node/lk1")
		want, b := s.state(), s.bundle("lk1")
		want["/etc/gulm/node.pem"] = fmt.Sprintf("644 %d:%d %s", os.Getuid(), os.Getgid(), b.Files["node.pem"])
		s.join(b)
		s.hasState(want)
	})
}

func TestJoin_AddsARole(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.newMachine("fs2")
		s.join(s.bundle("fs2"))
		s.cert("issue server/fs2")
		if b := s.bundle("fs2"); b.Files["fence.ccs"] != nil || len(s.join(b).Files) > 0 {
			t.Error("a certificate alone has made it a lock server")
		}
		s.write(s.dir+"/cluster.ccs", `cluster { name = "farm" lock_gulm { servers = ["fs2"] } }`)
		s.cert("bundle fs2")
		s.calls()
		s.join(s.bundle("fs2"))
		if calls := s.actions(); !strings.HasSuffix(calls, "start --no-block lock_gulmd\n") || strings.Contains(calls, "gulm_noded") {
			t.Errorf("calls:\n%s", calls)
		}
	})
}
