package lockserver

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// An ordinary user of a lock server's machine may not enter the service's run directory.
func TestStart_InheritsNothingFromAnotherUsersRunDirectory(t *testing.T) {
	const nobody = 65534
	home, err := os.MkdirTemp("", "gulm-owner") // only its owner may enter the parent of t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	runDir := filepath.Join(home, "run")
	t.Cleanup(func() { _ = errors.Join(os.Chmod(runDir, 0o700), os.RemoveAll(home)) })
	// The record is not private, so whoever may enter the run directory finds one that cannot be read.
	if err := errors.Join(os.Mkdir(runDir, 0o700), os.WriteFile(filepath.Join(runDir, recordDir), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	cmd, _ := parse(nil)
	find := func() []string {
		if p := cmd.findPredecessor(runDir, ""); p != nil {
			return []string{p.unread.Error()}
		}
		return []string{}
	}
	if len(find()) == 0 {
		t.Error("the owner takes an unreadable record for a first start")
	}

	if err := os.Chmod(runDir, 0); err != nil {
		t.Fatal(err)
	}
	found := find()
	if os.Geteuid() == 0 {
		err := os.Chown(home, nobody, nobody)
		info, statErr := os.Stat(home)
		if err := errors.Join(err, statErr); err != nil {
			proctest.Missing(t, "another user: %v", err)
		}
		found = asOwnerOf(info, find)
	}
	if found == nil {
		proctest.Missing(t, "the right to change the user")
	}
	if len(found) > 0 {
		t.Errorf("a user who may not enter the run directory has a predecessor: %v", found)
	}
}
