package host

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// expectOnly fails unless path is the only file in its directory, is private, and has this content.
func expectOnly(t *testing.T, path, want string) {
	t.Helper()
	if data, err := os.ReadFile(path); err != nil || string(data) != want {
		t.Errorf("content %q, %v; want %q", data, err, want)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("file %v, %v; want mode 0600", info, err)
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) != 1 {
		t.Errorf("the directory has %v, %v", left, err)
	}
}

func TestReplace_OverwritesALeftover(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	err := errors.Join(ReplaceFile(path, []byte("old")), os.WriteFile(path+".new", []byte("a longer leftover"), 0o600), ReplaceFile(path, []byte("new")))
	if err != nil {
		t.Fatal(err)
	}
	expectOnly(t, path, "new")
}

func TestReplace_FailureKeepsTheOldFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := errors.Join(ReplaceFile(path, []byte("old")), os.Mkdir(path+".new", 0o700)); err != nil {
		t.Fatal(err)
	}
	if err := ReplaceFile(path, []byte("new")); !errors.Is(err, syscall.EISDIR) {
		t.Errorf("failed open: %v", err)
	}
	expectOnly(t, path, "old")

	tmp, err := os.CreateTemp(filepath.Dir(path), "")
	if err != nil {
		t.Fatal(err)
	}
	if err := ReplaceFileWith(path, tmp, func() error { return syscall.ENOSPC }); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("failed write: %v", err)
	}
	expectOnly(t, path, "old")
}
