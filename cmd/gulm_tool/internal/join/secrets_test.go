package join

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// expose gives files the permissions that release 0.2.0 wrote or allowed.
func (s *site) expose(names ...string) {
	s.t.Helper()
	_, gid := serverIDs()
	for _, name := range names {
		if err := errors.Join(os.Chown(s.host.file(name), os.Getuid(), gid), os.Chmod(s.host.file(name), 0o640)); err != nil {
			s.t.Fatal(err)
		}
	}
}

func TestJoin_GroupCannotReadSecrets(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		b := s.bundle("lk1")
		s.join(b)
		want := s.state()
		s.expose("fence.ccs", "nodes.ccs", "server.key")

		steps := 0
		s.host.step = func() error {
			if steps++; steps == 3 {
				return errors.New("disk full")
			}
			return nil
		}
		s.rejects(b, "disk full")

		if result := s.join(b); len(result.Files) != 3 {
			t.Errorf("the result lists %v", result.Files)
		}
		s.hasState(want)
	})
}

func TestRenew_NewKeyIsNeverExposed(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.join(s.bundle("lk1"))
		s.expose("server.key")
		s.cert("issue --replace server/lk1")
		b, seen := s.bundle("lk1"), false
		s.host.step = func() error {
			for path, state := range s.state() {
				hasKey := strings.Contains(state, string(b.Files["server.key"]))
				if seen = seen || hasKey; hasKey && !strings.HasPrefix(state, "600 ") {
					t.Errorf("%s is %.12q", path, state)
				}
			}
			return nil
		}
		if s.join(b); !seen {
			t.Error("the key was not installed")
		}
	})
}

func TestJoin_LinkedEnvironmentFileStaysPrivate(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.newMachine("vm-17")
		s.host.name = "lk1"
		s.write(s.host.path("etc/default/site"), "A=1\n")
		if err := os.Symlink("site", s.host.path("etc/default/lock_gulmd")); err != nil {
			t.Fatal(err)
		}
		s.join(s.bundle("lk1"))
		if got := s.state()["/etc/default/lock_gulmd"]; !strings.HasPrefix(got, "700 ") || !strings.HasSuffix(got, "GULM_NAME=lk1\nA=1\n") {
			t.Errorf("got %q", got)
		}
	})
}
