//go:build e2e

package server

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/record"
)

// A version that came while the disk was full is stored later, and never without its key.
func TestConfiguration_StoredWhenTheDiskAllows(t *testing.T) {
	for _, failing := range []string{KeyFile, AcceptedFile} {
		t.Run(failing, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				disk := replica.NewFiles(dir, nil)
				old, key := bytes.Repeat([]byte{1}, ccs.KeySize), bytes.Repeat([]byte{2}, ccs.KeySize)
				c := &configuration{opt: &Options{}, log: slog.New(slog.DiscardHandler), disk: disk, keys: &keyring{files: disk, keys: [][]byte{old}}}
				obstacle := filepath.Join(dir, failing+".tmp")
				if err := os.Mkdir(obstacle, 0o700); err != nil {
					t.Fatal(err)
				}

				c.unstored = &unstored{version: state.Configuration{Version: 7}, key: key}
				c.store()
				if data, err := disk.Load(AcceptedFile); data != nil || err != nil {
					t.Fatalf("stored although %s cannot be written: %v", failing, err)
				}

				if err := os.Remove(obstacle); err != nil {
					t.Fatal(err)
				}
				time.Sleep(storePeriod)
				c.store()
				var stored state.Configuration
				data, _ := disk.Load(AcceptedFile)
				if err := record.Read(data, &stored); err != nil || stored.Version != 7 {
					t.Errorf("version %d is stored: %v", stored.Version, err)
				}
				if keys, err := disk.Load(KeyFile); !bytes.Equal(keys, key) {
					t.Errorf("the stored keys are %x: %v", keys, err)
				}
			})
		})
	}
}
