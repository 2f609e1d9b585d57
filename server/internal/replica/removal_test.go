//go:build e2e

package replica

import (
	"bytes"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/storage"
)

// logAndSnapshots returns the files of a data directory that hold the state.
func logAndSnapshots(t *testing.T, dir string) folderOf {
	t.Helper()
	f := readFolder(t, dir)
	maps.DeleteFunc(f, func(path string, _ []byte) bool {
		return !strings.HasPrefix(path, disk.SnapFolder) && !strings.HasPrefix(path, disk.WALFolder)
	})
	return f
}

// refusesAndKeeps checks that a server does not start, and leaves its log and snapshots as they are.
func refusesAndKeeps(t *testing.T, cfg Config, why string) {
	t.Helper()
	before := logAndSnapshots(t, cfg.Dir)
	r, err := Open(cfg, &tape{})
	if err == nil {
		must(t, r.Close(t.Context()))
	}
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), why) {
		t.Errorf("opened with %v, want %q", err, why)
	}
	if after := logAndSnapshots(t, cfg.Dir); !maps.EqualFunc(before, after, bytes.Equal) {
		t.Errorf("the files were %q, now %q", slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
	}
}

// plantSnapshot adds a valid snapshot to the data directory of a server that is down.
func plantSnapshot(t *testing.T, cfg Config, at storage.Position, image tapeImage) {
	t.Helper()
	d, err := disk.Open(cfg.withDefaults().forDisk(), link.NewRaftLogger(slog.New(slog.DiscardHandler)))
	must(t, err)
	_, transport := raft.NewInmemTransport("lk1")
	sink, err := (&storage.SnapStore{Inner: d.Snaps}).Create(raft.SnapshotVersionMax, at.Index, at.Term, raft.Configuration{Servers: []raft.Server{voter("lk1")}}, 1, transport)
	must(t, err)
	must(t, errors.Join(WriteImage(sink, image), sink.Close(), d.Close()))
}

func TestOpen_RemovesOnlyALogThatIsOlderThanTheSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := replicatest.MemoryDir(t)
		cfg := func() Config { return realConfig(t, dir, LogStoreWAL) }
		write(t, cfg(), "a", "b", "c")

		plantSnapshot(t, cfg(), storage.Position{Term: 1, Index: 3}, tapeImage{"of an old copy"})
		refusesAndKeeps(t, cfg(), "contradicts the older snapshot")

		plantSnapshot(t, cfg(), storage.Position{Term: 9, Index: 3}, tapeImage{"from the leader"})
		if got := write(t, cfg(), "d").got(); !slices.Equal(got, []string{"from the leader", "d"}) {
			t.Errorf("the machine holds %q", got)
		}
	})
}

// Release 0.1.0 keeps a bolt log in front of a snapshot that it has installed.
func TestOpen_BoltLogWithAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := replicatest.MemoryDir(t)
		cfg := func() Config { return realConfig(t, dir, LogStoreBolt) }
		write(t, cfg(), "a")
		plantSnapshot(t, cfg(), storage.Position{Term: 9, Index: 100}, tapeImage{"a", "b"})
		plantSnapshot(t, cfg(), storage.Position{Term: 9, Index: 101}, tapeImage{"a", "b", "c"})
		log, err := storage.OpenBolt(filepath.Join(dir, storage.BoltLogFile))
		must(t, err)
		for i, command := range []string{"c", "d"} {
			must(t, log.StoreLog(&raft.Log{Index: 101 + uint64(i), Term: 9, Data: storage.Seal([]byte(command))}))
		}
		must(t, log.Close())

		if got := write(t, cfg(), "e").got(); !slices.Equal(got, []string{"a", "b", "c", "d", "e"}) {
			t.Errorf("the machine holds %q", got)
		}
		log, err = storage.OpenBolt(filepath.Join(dir, storage.BoltLogFile))
		must(t, err)
		if first, err := log.FirstIndex(); err != nil || first != 101 {
			t.Errorf("the log begins at %d: %v", first, err)
		}
		must(t, log.Close())
	})
}

// A disk that loses the rename of a snapshot has it under the temporary name, and the log may be compacted already.
func TestOpen_RemovesUnfinishedSnapshotsOnlyFromAGoodDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parent := replicatest.MemoryDir(t)
		dir, neighbour := filepath.Join(parent, "lk?"), filepath.Join(parent, "lk2", disk.SnapFolder, "1-2-3.tmp")
		cfg := func() Config { return realConfig(t, dir, LogStoreWAL) }
		must(t, os.MkdirAll(neighbour, 0o700))
		write(t, cfg(), "a")
		plantSnapshot(t, cfg(), storage.Position{Term: 9, Index: 100}, tapeImage{"a", "b"})
		write(t, cfg(), "c")
		names, err := disk.SnapshotNames(filepath.Join(dir, disk.SnapFolder))
		must(t, err)
		snapshot := filepath.Join(dir, disk.SnapFolder, names[0])

		must(t, os.Rename(snapshot, snapshot+".tmp"))
		refusesAndKeeps(t, cfg(), "no snapshot covers")

		must(t, os.CopyFS(snapshot, os.DirFS(snapshot+".tmp")))
		if got := write(t, cfg()).got(); !slices.Equal(got, []string{"a", "b", "c"}) {
			t.Errorf("the machine holds %q", got)
		}
		if _, err := os.Stat(snapshot + ".tmp"); err == nil {
			t.Error("the unfinished snapshot is still there")
		}
		if _, err := os.Stat(neighbour); err != nil {
			t.Errorf("the directory of another server: %v", err)
		}
	})
}

// Until the new cluster's snapshot is known to be good, the old log is the only copy of the locks.
func TestRecover_RemovesTheOldDataOnlyForAnIntactSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStoredCluster(t, LogStoreWAL, func(*Config) {})
		defer c.close()
		c.loseMajority()
		c.setRoster(Roster{})
		lk1, dir := c.members["lk1"], c.dataDir("lk1")
		must(t, lk1.r.Recover(recovery(lk1.r, "lk2", "lk3")))
		c.kill("lk1")
		begun := readFolder(t, dir)
		state := begun.names(disk.SnapFolder)[1]

		for why, spoil := range map[string]func(folderOf){
			"its snapshot is missing": func(f folderOf) { f.remove(disk.SnapFolder) },
			"cannot be opened":        func(f folderOf) { f[state][20] ^= 1 },
		} {
			f := begun.clone()
			spoil(f)
			f.write(t, dir)
			refusesAndKeeps(t, c.config("lk1"), why)
		}

		begun.write(t, dir)
		c.start("lk1")
		c.propose(c.leader(), "c")
		c.agree([]string{"a", "b", "recovered", "c"})
		c.stop("lk1")

		// An old identity says that the recovery is still to be completed.
		time.Sleep(time.Second)
		f := readFolder(t, dir)
		f.replace(disk.IdentityFile, begun)
		f.replace(disk.VoteFile, begun)
		f.write(t, dir)
		refusesAndKeeps(t, c.config("lk1"), "already")
	})
}

// raft's store leaves a snapshot behind that it cannot complete, which is the one that has filled the disk.
func TestSnapshot_FailedOneTakesNoSpace(t *testing.T) {
	d := newContractDisk(t, LogStoreWAL)
	_, transport := raft.NewInmemTransport("lk1")
	sink, err := d.Snaps.Create(raft.SnapshotVersionMax, 5, 1, raft.Configuration{}, 1, transport)
	must(t, err)
	_, err = sink.Write(make([]byte, 1<<20))
	must(t, err)
	unfinished := filepath.Join(d.cfg.Dir, disk.SnapFolder, sink.ID()+".tmp")
	meta := filepath.Join(unfinished, "meta.json")
	must(t, errors.Join(os.Remove(meta), os.Symlink("/dev/full", meta)))

	if err := sink.Close(); !storage.IsFull(err) {
		t.Errorf("closed with %v", err)
	}
	if _, err := os.Stat(unfinished); err == nil {
		t.Error("the failed snapshot is still there")
	}
}
