package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestRun_RejectsNewNamesUnlessListed(t *testing.T) {
	const (
		hidden = "package wal\ntype Log struct{}\n"
		shown  = "package server\nimport \"example.com/m/server/internal/wal\"\ntype Log = wal.Log\n"
	)
	old := tree(t, edit{"server/internal/wal/wal.go", "", hidden}, edit{"server/s.go", "", shown})
	now := tree(t,
		edit{library, "Name string", "Name string\nMore int"},
		edit{"server/internal/wal/wal.go", "", hidden + "func (*Log) Leak() {}\nfunc Private() {}\n"},
		edit{"server/s.go", "", shown + "type Fresh struct{ Field int }\nfunc private() {}\n"},
	)
	const complete = "# comment\nclient: a\nserver.Fresh: b\nserver.Log.Leak: c\n"
	for list, want := range map[string]struct {
		status int
		lines  []string
	}{
		complete: {0, []string{"compared"}},
		"":       {1, []string{"client.Config.More: ", "server.Fresh: ", "server.Log.Leak: ", "compared"}},
		"client: a\nserver.Fresh: b\nserver.Log: c": {1, []string{"server.Log.Leak: ", "compared"}},
		complete + "server.Gone: d":                 {1, []string{"list:5: server.Gone does not exist", "compared"}},
		"client: ":                                  {2, []string{"list:1: client has no reason"}},
	} {
		path := filepath.Join(t.TempDir(), "list")
		if err := os.WriteFile(path, []byte(list), 0o600); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		status := run([]string{"-exports", path, old, now, "client", "server"}, &out, &out)
		if status != want.status || !slices.EqualFunc(slices.Collect(strings.Lines(out.String())), want.lines, strings.Contains) {
			t.Errorf("list %q: exit status %d:\n%s", list, status, &out)
		}
	}
}
