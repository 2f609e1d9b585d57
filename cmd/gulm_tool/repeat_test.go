package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
)

// script runs the commands of a setup script, whose DIR is an operator's directory.
type script struct {
	t   *testing.T
	dir string
}

func (s script) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s script) path(name string) string { return filepath.Join(s.dir, name) }

func (s script) read(name string) string {
	s.t.Helper()
	data, err := os.ReadFile(s.path(name))
	s.must(err)
	return string(data)
}

func (s script) write(name, text string) {
	s.t.Helper()
	s.must(os.WriteFile(s.path(name), []byte(text), 0o600))
}

// files describes the directory and all that it has.
func (s script) files() map[string]string {
	s.t.Helper()
	all := map[string]string{}
	s.must(filepath.Walk(s.dir, func(path string, info os.FileInfo, err error) error {
		if err == nil {
			data, _ := os.ReadFile(path) // a directory has none
			all[path] = fmt.Sprint(info.ModTime().UnixNano(), info.Mode(), string(data))
		}
		return err
	}))
	return all
}

// runs checks the exit status of a command and a part of its output.
func (s script) runs(code int, stdin, line, want string) {
	s.t.Helper()
	r := tooltest.Run(Main, stdin, strings.Fields(strings.ReplaceAll(line, "DIR", s.dir))...)
	if out := strings.Join(strings.Fields(r.Stdout+r.Stderr), " "); r.Code != code || !strings.Contains(out, want) || strings.Contains(out, "geheim") {
		s.t.Fatalf("%s: exit status %d, want %d and %q:\n%s%s", line, r.Code, code, want, r.Stdout, r.Stderr)
	}
}

// keeps is runs for a command that must not touch the directory.
func (s script) keeps(code int, stdin, line, want string) {
	s.t.Helper()
	before := s.files()
	s.runs(code, stdin, line, want)
	if !maps.Equal(before, s.files()) {
		s.t.Fatalf("%s has changed the directory", line)
	}
}

const initLine = "init farm --dir DIR --set allowed_misses=4 --device pdu agent=fence_apc ip=192.0.2.9 passwd=- a 192.0.2.1 --fence pdu port=1"

func TestInit_Repeated(t *testing.T) {
	s := script{t, t.TempDir()}
	s.runs(0, "geheim\n", initLine, "Created")
	s.keeps(0, "geheim\n", initLine, "nothing was changed")
	s.keeps(0, "geheim\n", initLine+" --json", `a.bundle" } ], "unchanged": true`)
	s.keeps(gulmerr.ExitUsage, "geheim2\n", initLine, "fence_devices/pdu/passwd: the secret differs")
	for _, c := range [][3]string{
		{"port=1", "port=2", `port: "1" in the directory, "2" in the command`},
		{"--set allowed_misses=4", "", "allowed_misses: 4 in the directory, 2 in the command"},
		{"farm", "other", "cluster/name"},
		{"farm", "farm --admin anna", "certificate admin/anna: not set in the directory"},
		{"farm", "farm --server-only a", "certificate node/a: issued in the directory"},
	} {
		s.keeps(gulmerr.ExitUsage, "geheim\n", strings.Replace(initLine, c[0], c[1], 1), c[2])
	}

	// Later changes, saved by an editor on Windows.
	s.write("cluster.ccs", strings.Replace(s.read("cluster.ccs"), "allowed_misses = 4", "allowed_misses = 9", 1))
	s.runs(0, "", "cert issue --dir DIR admin/anna", "")
	for _, name := range []string{"cluster.ccs", "nodes.ccs", "fence.ccs", "init.json", "ca.pem", "ca.key"} {
		s.write(name, "\ufeff"+strings.ReplaceAll(s.read(name), "\n", "\r\n"))
	}
	updated := strings.Replace(initLine, "misses=4", "misses=9", 1)
	s.keeps(0, "geheim\n", initLine, "nothing was changed")
	s.keeps(0, "geheim\n", updated, "nothing was changed")
	s.keeps(0, "", "cert issue --dir DIR node/a", "nothing was changed") // although the bundle has other files now

	// The directory of an earlier release has no record.
	s.must(os.Remove(s.path("init.json")))
	s.keeps(0, "geheim\n", updated, "nothing was changed")
	s.keeps(gulmerr.ExitUsage, "geheim\n", initLine, "allowed_misses: 9 in the directory, 4 in the command")
	s.must(os.Remove(s.path("nodes.ccs")))
	s.keeps(gulmerr.ExitUsage, "geheim\n", updated, "nodes.ccs")
}

func TestInit_InterruptedWhilePublishing(t *testing.T) {
	s := script{t, t.TempDir()}
	s.runs(0, "geheim\n", initLine, "Created")
	entries, err := os.ReadDir(s.dir)
	s.must(err)
	key := s.read("ca.key")
	for moved := range len(entries) + 1 {
		s.must(os.Mkdir(s.path(".gulm-init"), 0o700))
		for _, e := range entries[moved:] {
			s.must(os.Rename(s.path(e.Name()), s.path(".gulm-init/"+e.Name())))
		}
		s.runs(0, "geheim\n", initLine, "a.bundle")
		if now, _ := os.ReadDir(s.dir); len(now) != len(entries) || s.read("ca.key") != key {
			t.Fatalf("after %d files: %v", moved, now)
		}
	}
}

func TestCertIssue_Repeated(t *testing.T) {
	withCA(t, func(t *testing.T, ca *testCA) {
		s, other := script{t, ca.dir}, script{t, t.TempDir()}
		const issue = "cert --dir DIR issue node/b --days 40"
		for _, x := range []script{s, other} {
			x.runs(0, "geheim\n", initLine, "Created")
			x.runs(0, "", issue, "b.bundle")
		}
		s.keeps(0, "", issue, "nothing was changed")
		s.keeps(0, "", issue+" --json", `"unchanged": true`)
		s.keeps(gulmerr.ExitUsage, "", "cert --dir DIR issue node/c node/b", "issued for 40 days, not 825")

		for _, c := range [][3]string{
			{"node-b.pem", other.read("node-b.pem"), "signed by another CA"},
			{"node-b.pem", s.read("node-a.pem"), "is not the certificate that issued.pem has"},
			{"node-b.pem", "", "node-b.pem"},
			{"node-b.key", s.read("node-a.key"), "is not its key"},
		} {
			own := s.read(c[0])
			s.write(c[0], c[1])
			s.keeps(gulmerr.ExitUsage, "", issue, c[2])
			s.write(c[0], own)
		}
		s.write("node-c.key", "mine")
		s.keeps(gulmerr.ExitUsage, "", "cert --dir DIR issue node/c", "no certificate was issued for it")

		// An interrupted run is completed with its key.
		pem, key := s.read("node-b.pem"), s.read("node-b.key")
		for _, missing := range [][]string{{"b.bundle"}, {"b.bundle", "node-b.pem"}} {
			for _, name := range missing {
				s.must(os.Remove(s.path(name)))
			}
			s.runs(0, "", issue, "b.bundle")
			if s.read("node-b.pem") != pem || s.read("node-b.key") != key {
				t.Fatalf("without %q, the certificate or its key was replaced", missing)
			}
		}

		time.Sleep(41 * 24 * time.Hour)
		s.keeps(gulmerr.ExitUsage, "", issue, "has expired what to do: gulm_tool cert renew node/b")
		s.runs(0, "", "cert --dir DIR renew node/b", "")
		s.keeps(0, "", issue, "nothing was changed")
		s.must(os.Remove(s.path("node-b.key"))) // moved to its machine
		s.keeps(0, "", issue, "nothing was changed")
		s.runs(0, "", "cert --dir DIR revoke node/b", "")
		s.keeps(gulmerr.ExitUsage, "", issue, "is revoked")

		// The CA cuts this one short.
		s.runs(0, "", "cert --dir DIR issue admin/anna --days 5000", "")
		s.keeps(0, "", "cert --dir DIR issue admin/anna --days 5000", "nothing was changed")
	})
}
