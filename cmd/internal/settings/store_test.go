package settings

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

// boot returns the store of a daemon that has read its file.
func boot(dir, cluster string, configured ...string) *KnownServers {
	s := &KnownServers{dir: dir, cluster: cluster, configured: configured, log: slog.New(slog.DiscardHandler)}
	_, _ = s.synchronize() // the callers check what it recalls
	return s
}

func learn(t *testing.T, s *KnownServers, id string, servers ...string) {
	t.Helper()
	s.Remember(id, servers)
	if _, err := s.synchronize(); err != nil {
		t.Fatal(err)
	}
}

func TestStore_AppliesToSettingsThatItHasSeen(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "not yet", "$there")
	expect := func(cluster, configured string, want ...string) {
		t.Helper()
		if _, got := boot(dir, cluster, configured).Recall(); !slices.Equal(got, want) {
			t.Errorf("%s with %s: got %v, want %v", cluster, configured, got, want)
		}
	}
	s := boot(dir, "farm", "a:1")
	learn(t, s, "first", "b:1,b:2")
	learn(t, s, "first", "c:1")
	expect("farm", "a:1", "c:1")
	expect("farm", "b:2", "c:1")
	expect("farm", "d:1")
	expect("barn", "a:1")

	learn(t, boot(dir, "farm", "d:1"), "restored", "e:1")
	expect("farm", "a:1")
	expect("farm", "d:1", "e:1")
}

func TestStore_ReplacesUnusableFiles(t *testing.T) {
	for name, spoil := range map[string]func(string) error{
		"damaged": func(path string) error { return os.WriteFile(path, []byte(`{"cluster": "fa`), 0o600) },
		"pipe":    func(path string) error { return syscall.Mkfifo(path, 0o600) },
	} {
		dir := t.TempDir()
		for _, file := range []string{"servers.json", "servers.new"} {
			if err := spoil(filepath.Join(dir, file)); err != nil {
				t.Fatal(err)
			}
		}
		learn(t, boot(dir, "farm", "a:1"), "first", "b:1")
		if id, _ := boot(dir, "farm", "a:1").Recall(); id != "first" {
			t.Errorf("%s: recalls cluster %q", name, id)
		}
	}
	s := boot("/dev/null/state", "farm", "a:1")
	s.Remember("first", []string{"b:1"})
	if done, err := s.synchronize(); done || err == nil {
		t.Errorf("without a directory: done %v, error %v", done, err)
	}
}
