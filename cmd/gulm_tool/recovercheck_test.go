//go:build e2e

package main

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/gulm_tool/internal/config"
	"lock_gulmd/cmd/gulm_tool/internal/restore"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
)

func startRecovery(t *testing.T) (*tooltest.Cluster, *tool.Env, *tool.Cluster) {
	t.Helper()
	scripted := tooltest.Start(t, 3, nil)
	env := &tool.Env{Config: scripted.Dir, Timeout: time.Minute, Stdout: io.Discard, Stderr: io.Discard}
	c, err := env.Cluster()
	if err != nil {
		t.Fatal(err)
	}
	return scripted, env, c
}

// wantRejection checks that an error has a text, or is nil for "".
func wantRejection(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestRecover_DroppedServers(t *testing.T) {
	scripted, env, c := startRecovery(t)
	dir, err := config.ReadCopy(c)
	if err != nil {
		t.Fatal(err)
	}
	b := &restore.Backup{Versions: []restore.Version{{Source: dir.Source}}}
	b.Versions[0].Version = 1
	dir.Source.Cluster = regexp.MustCompile(`servers *= *\[.*?\]`).ReplaceAll(dir.Source.Cluster, []byte(`servers = ["lk1"]`))
	dir.Source.Nodes = regexp.MustCompile(`(?m)^\s*lk[23] .*$`).ReplaceAll(dir.Source.Nodes, nil)
	r := &recovery{file: "farm.state", use: restore.UseDirectory, off: []string{"lk2", "lk3"}}
	if r.plan, err = restore.Choose(b, dir, r.use); err != nil {
		t.Fatal(err)
	}
	r.backup = b
	emptyDisks(scripted.Servers...)
	scripted.Servers[2].Stop()
	for _, x := range []struct {
		id    string
		index uint64
		want  string
	}{{"old", 0, "lk2 answers and has data"}, {"", 7, "lk2 answers and has data"}, {"", 0, ""}} {
		scripted.Servers[1].Set(func(s *tooltest.Script) { s.Status.ClusterId, s.Status.AppliedIndex = x.id, x.index })
		wantRejection(t, r.check(t.Context(), env, c, c.Servers[0]), x.want)
	}
	r.off = []string{"lk2"}
	wantRejection(t, r.check(t.Context(), env, c, c.Servers[0]), "drops the lock server lk3")
}

func TestRecover_RejectsAServerBefore060(t *testing.T) {
	scripted, env, c := startRecovery(t)
	for level, want := range map[uint32]string{5: "older than 0.6.0", 6: ""} {
		scripted.Servers[0].Set(func(s *tooltest.Script) { s.Status.Level = level })
		wantRejection(t, checkRelease(t.Context(), env, c, c.Servers[0]), want)
	}
}

func TestRecover_WaitsForAStartingServer(t *testing.T) {
	scripted, env, c := startRecovery(t)
	next := map[string]error{"Status": gulmerr.New(gulmerr.ErrUnavailable, "starting")}
	scripted.Servers[0].Set(func(s *tooltest.Script) {
		s.Status.Level = oldestLevel
		s.Before = func(_ string, s *tooltest.Script) { s.Refuse, next = next, nil }
	})
	wantRejection(t, checkRelease(t.Context(), env, c, c.Servers[0]), "")
	scripted.Servers[0].Stop()
	env.Timeout = restartPoll
	wantRejection(t, checkRelease(t.Context(), env, c, c.Servers[0]), "lk1")
}
