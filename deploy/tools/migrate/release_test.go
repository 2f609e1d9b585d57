//go:build e2e

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// built has the source of the release, and the directories old, snapshots and new with binaries.
var built string

func TestMain(m *testing.M) {
	var err error
	if built, err = os.MkdirTemp("", "migrate-test-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(built)
	m.Run()
}

// binary returns the path of a binary, such as old/lock_gulmd.
func binary(t *testing.T, name string) string {
	t.Helper()
	proctest.Need(t, "git")
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	// As in deploy/ci: root may test the clone of another user.
	t.Setenv("GIT_CONFIG_COUNT", "1")
	t.Setenv("GIT_CONFIG_KEY_0", "safe.directory")
	t.Setenv("GIT_CONFIG_VALUE_0", root)
	if err := command(t.Context(), nil, "git", "cat-file", "-e", release+"^{commit}"); err != nil {
		proctest.Missing(t, "the git history: %v", err)
	}
	if err := buildAll(); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(built, name)
}

var buildAll = sync.OnceValue(func() error {
	ctx, tree := context.Background(), filepath.Join(built, "release")
	if _, err := buildReader(ctx, ".", built); err != nil {
		return err
	}
	for _, name := range []string{"client", "histories"} {
		if err := addSource(os.DirFS("testdata"), name+".go.txt", filepath.Join(tree, "cmd", name)); err != nil {
			return err
		}
	}
	if err := goBuild(ctx, tree, built+"/old", "./cmd/lock_gulmd", "./cmd/gulm_tool", "./cmd/client", "./cmd/histories"); err != nil {
		return err
	}
	if err := snapshotOften(filepath.Join(tree, "server/replica/replica.go")); err != nil {
		return err
	}
	if err := goBuild(ctx, tree, built+"/snapshots", "./cmd/lock_gulmd"); err != nil {
		return err
	}
	return goBuild(ctx, "../../..", built+"/new", "./cmd/lock_gulmd", "./cmd/gulm_tool")
})

// snapshotOften changes the release, which has no such setting and takes its first snapshot after 8,192 entries and 30 seconds.
func snapshotOften(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	for setting, value := range map[string]string{"SnapshotInterval": "50e6", "SnapshotThreshold": "8", "TrailingLogs": "4"} {
		text = bytes.Replace(text, []byte("= r.cfg."+setting), []byte("= "+value), 1)
	}
	return os.WriteFile(file, text, 0o600)
}
