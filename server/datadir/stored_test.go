package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/record"
)

// oneFile is what a data directory returns for any name.
type oneFile struct {
	data []byte
	err  error
}

func (f oneFile) Load(string) ([]byte, error) { return f.data, f.err }

func TestLoadKeys_RejectsAPartOfAKey(t *testing.T) {
	for name, c := range map[string]struct {
		file  oneFile
		keys  int
		fault string
	}{
		"no file":    {},
		"two keys":   {file: oneFile{data: make([]byte, 2*ccs.KeySize)}, keys: 2},
		"cut short":  {file: oneFile{data: make([]byte, 3)}, fault: "it has 3 bytes"},
		"unreadable": {file: oneFile{make([]byte, 3), syscall.EIO}, fault: syscall.EIO.Error()},
	} {
		keys, err := LoadKeys(c.file)
		if len(keys) != c.keys || (err != nil) != (c.fault != "") || err != nil && !strings.Contains(err.Error(), c.fault) {
			t.Errorf("%s: %d keys, %v", name, len(keys), err)
		}
	}
}

func TestKeysBeside_IgnoresTheWorkingDirectory(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, ccs.KeyFile), make([]byte, ccs.KeySize), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	if with, without := len(KeysBeside(dir)), len(KeysBeside("")); with != 1 || without != 0 {
		t.Errorf("%d keys in the directory, and %d without one", with, without)
	}
}

func TestLoadAccepted_NeedsAnIntactFile(t *testing.T) {
	source := ccs.Source{
		Cluster: []byte(`cluster { name = "c" lock_gulm { servers = ["lk1"] fence_servers = "no" } }`),
		Nodes:   []byte(`nodes { lk1 { ip_interfaces { lo = "127.0.0.1" } } }`),
		Fence:   []byte(`fence_devices { }`),
	}
	data := record.Append(nil, &state.Configuration{Version: 7, Files: source.Pack()})
	for name, c := range map[string]struct {
		file         oneFile
		found, fails bool
	}{
		"no file":    {},
		"intact":     {file: oneFile{data: data}, found: true},
		"unreadable": {file: oneFile{data, syscall.EIO}, fails: true},
		"cut short":  {file: oneFile{data: data[:len(data)-1]}, fails: true},
	} {
		readKeys := false
		version, config, err := LoadAccepted(c.file, func() [][]byte { readKeys = true; return nil }, "")
		if (config != nil) != c.found || readKeys != c.found || (err != nil) != c.fails || c.found && version.Version != 7 {
			t.Errorf("%s: version %d, found %v, keys read %v, %v", name, version.Version, config != nil, readKeys, err)
		}
		if c.file.err != nil && !errors.Is(err, c.file.err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
