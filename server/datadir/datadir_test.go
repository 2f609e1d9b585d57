package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/ccs"
)

func TestReadAccepted_TellsAMissingFileFromADamagedOne(t *testing.T) {
	dir := t.TempDir()
	if config, err := ReadAccepted("", dir); config != nil || err != nil {
		t.Errorf("empty directory: %v, %v", config, err)
	}
	if err := os.WriteFile(filepath.Join(dir, ccs.KeyFile), []byte("short"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadAccepted("", dir); err == nil {
		t.Error("a damaged key is no error")
	}
}
