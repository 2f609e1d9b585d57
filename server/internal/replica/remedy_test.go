//go:build e2e

package replica

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/storage"
)

// A disk that has joined a cluster learns only at its next start that it has had entries. They must be checked then.
func TestOpen_DamagedLogOfANewDisk(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, store string) {
		s := newUsedServerOn(t, "lk1", store)
		f := s.now.clone()
		f.remove(disk.SnapFolder)
		f.write(t, s.dir)
		cfg := s.config(&countingHandler{}).withDefaults()
		d, err := disk.Open(cfg.forDisk(), link.NewRaftLogger(cfg.Log))
		must(t, err)
		id := disk.ParseIdentity(f[disk.IdentityFile])
		id.Bootstrapped, id.Roster.Version = false, 1
		must(t, errors.Join(id.Save(d.Files), d.Close()))

		f = readFolder(t, s.dir)
		for name, b := range f {
			f[name] = bytes.ReplaceAll(b, []byte("command c"), []byte("command C"))
		}
		f.write(t, s.dir)
		_, err = Open(s.config(&countingHandler{}), &tape{})
		if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), disk.LogPath(s.dir, store)) || !strings.Contains(err.Error(), "move the directory away") {
			t.Errorf("opened with %v", err)
		}
	})
}

func TestCompareDisks_SaysWhatDiffers(t *testing.T) {
	was := handshake.KnownDisk{Starts: 4, StartID: "0400000000000000"}
	for starts, want := range map[uint64]string{
		3: "its newest start is number 3, but start 4 was seen already",
		4: "it does not have the start number 4 that was seen, but another one",
		5: "it does not have the start number 4 that was seen, but another one",
	} {
		v := handshake.CompareDisks(was, handshake.KnownDisk{Starts: starts}, handshake.Hello{Server: "lk2", StartIDs: []storage.StartID{{9}, {8}}})
		if !strings.Contains(v.Text, "server lk2 runs on a restored or copied disk ("+want+")") {
			t.Errorf("start %d: %s", starts, v.Text)
		}
	}
}

func TestRemedy_NeedsABackupOnlyWithoutOtherServers(t *testing.T) {
	for want, servers := range map[string][]Peer{"recover --from-file": peersAt("lk1"), "server replace lk1": peersAt("lk1", "lk2")} {
		if got := (Config{Server: "lk1", Servers: servers}).remedy(); !strings.Contains(got, want) {
			t.Errorf("%d servers: %s", len(servers), got)
		}
	}
}

func TestOpen_RejectsADirectoryThatNeedsTheMigration(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, store string) {
		s := newUsedServerOn(t, "lk1", store)
		s.now.write(t, s.dir)
		must(t, os.WriteFile(filepath.Join(s.dir, "stable.bolt"), nil, 0o600))
		if _, err := Open(s.config(&countingHandler{}), &tape{}); err == nil || !strings.Contains(err.Error(), "gulm_migrate") {
			t.Errorf("opened with %v", err)
		}
	})
}

func TestOpen_NamesADirectoryThatCannotBeCreated(t *testing.T) {
	if _, err := disk.Open(disk.Config{Dir: "/dev/null/data"}, nil); err == nil || !strings.Contains(err.Error(), "data directory: mkdir") {
		t.Errorf("opened with %v", err)
	}
}
