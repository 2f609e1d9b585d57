//go:build e2e

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
)

// TestStatus_findsAMasterThatIsToBeRemoved: the servers do not list it any more, and the files may or may not.
func TestStatus_findsAMasterThatIsToBeRemoved(t *testing.T) {
	for _, filesAreCurrent := range []bool{true, false} {
		c := tooltest.Start(t, 4, nil)
		for _, s := range c.Servers {
			s.Set(func(s *tooltest.Script) {
				s.Status.Servers, s.MasterAddress = s.Status.GetServers()[1:], c.Servers[0].Address
			})
		}
		for _, name := range []string{"cluster.ccs", "nodes.ccs"} {
			path := filepath.Join(c.Dir, name)
			content, err := os.ReadFile(path)
			if err == nil && filesAreCurrent {
				err = os.WriteFile(path, regexp.MustCompile(`"lk1", |  lk1 .*\n`).ReplaceAll(content, nil), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if r := on(c, "status"); r.Code != 0 || !strings.Contains(r.Stdout, "Locks are granted") || !strings.Contains(r.Stdout, "survives 1 server failure") {
			t.Errorf("current files %v: %+v", filesAreCurrent, r)
		}
	}
}

func TestNodes_showsASilentNode(t *testing.T) {
	for silentMs, want := range map[int64]string{900: "logged in", 70_000: "silent"} {
		c := tooltest.Start(t, 3, nil)
		c.Servers[0].Set(func(s *tooltest.Script) {
			session := s.Status.GetNodes()[3].GetSessions()[0]
			session.ExpiryMs, session.LastBeatMs = 6000, silentMs
		})
		if r := on(c, "nodelist"); !strings.Contains(strings.Join(strings.Fields(r.Stdout), " "), "fs01 "+want) {
			t.Errorf("want %q: %+v", want, r)
		}
	}
}
