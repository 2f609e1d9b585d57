package replica

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/replica/internal/guard"
	"lock_gulmd/server/replica/internal/storage"
)

const (
	// switchFile is a log that is being written by a switch of the store, or being removed after one. It is never used.
	switchFile = "log.tmp"
	// switchBatch is how many bytes of entries are copied with one sync.
	switchBatch = 4 << 20
)

// LogStore returns the kind of the log store in use, LogStoreWAL or LogStoreBolt. It differs from Config.LogStore if the
// switch to that one has failed.
func (r *Replica) LogStore() string { return cmp.Or(r.disk.store, r.cfg.LogStore) }

func otherStore(store string) string {
	if store == LogStoreWAL {
		return LogStoreBolt
	}
	return LogStoreWAL
}

// logPath returns the file or directory in which a store keeps the log.
func logPath(dir, store string) string {
	if store == LogStoreWAL {
		return filepath.Join(dir, walFolder)
	}
	return filepath.Join(dir, storage.BoltLogFile)
}

// hasLog is false only if it is certain that dir has no log of that store.
func hasLog(dir, store string) bool {
	_, err := os.Lstat(logPath(dir, store))
	return !errors.Is(err, fs.ErrNotExist)
}

// openStore opens the log of a store at path, or begins an empty one.
func (d *disk) openStore(cfg Config, store, path string) (storage.FileLog, error) {
	if store == LogStoreWAL {
		if err := os.MkdirAll(path, 0o700); err != nil {
			return nil, err
		}
		return storage.OpenWAL(path, cfg.hooks.segmentSize)
	}
	f, err := storage.CheckBolt(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil, err
	}
	if err != nil {
		return nil, d.damaged("%s: %w", filepath.Base(path), err)
	}
	return storage.OpenBoltLog(path, f)
}

// openLog opens the log that the data directory has, of whichever store, and else begins one of the configured store.
func (d *disk) openLog(cfg Config) error {
	store, other := cfg.LogStore, otherStore(cfg.LogStore)
	if !hasLog(cfg.Dir, store) && hasLog(cfg.Dir, other) {
		store, other = other, store
	}
	log, err := d.openStore(cfg, store, logPath(cfg.Dir, store))
	if err != nil {
		return err
	}

	// A switch that was interrupted leaves two equal logs.
	if hasLog(cfg.Dir, other) {
		if err := d.compareWith(cfg, log, other, logPath(cfg.Dir, other)); err != nil {
			return errors.Join(fmt.Errorf("%w: %s and %s are different logs (%w): move the one away that this server did not use last",
				ErrDamaged, walFolder, storage.BoltLogFile, err), log.Close())
		}
	}

	found := log.Damage()
	d.log, d.file, d.store, d.lost, d.lostFile = log, log, store, found.Lost, found.LostFile
	if found.Doubt != "" {
		d.doubts = append(d.doubts, found.Doubt)
	}
	return nil
}

// compareWith returns an error unless the log at path is of the same disk as log, ends at the same entry, and has the
// same entries as far back as both reach.
func (d *disk) compareWith(cfg Config, log storage.Log, store, path string) (err error) {
	other, err := d.openStore(cfg, store, path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, other.Close()) }()

	ours, err1 := readLogHead(log)
	theirs, err2 := readLogHead(other)
	switch {
	case err1 != nil || err2 != nil:
		return errors.Join(err1, err2)
	case !bytes.Equal(ours.generation, theirs.generation):
		return errors.New("they are of different disks")
	case ours.last != theirs.last:
		return fmt.Errorf("the one of store %s ends at entry %d, the other at %d", store, theirs.last, ours.last)
	case other.Damage().Lost >= max(ours.first, 1):
		return fmt.Errorf("entry %d in %s cannot be read", other.Damage().Lost, path)
	}
	for i := max(ours.first, theirs.first, 1); i <= ours.last; i++ {
		var a, b raft.Log
		if err := errors.Join(log.GetLog(i, &a), other.GetLog(i, &b)); err != nil {
			return err
		}
		if a.Term != b.Term || a.Type != b.Type || !bytes.Equal(a.Data, b.Data) {
			return fmt.Errorf("entry %d differs", i)
		}
	}
	return nil
}

// logHead is all that a log keeps besides its entries.
type logHead struct {
	generation  []byte
	first, last uint64
}

func readLogHead(log storage.Log) (h logHead, err error) {
	if h.generation, err = log.Get(generationKey); err != nil && !storage.Absent(err) {
		return h, err
	}
	if h.first, err = log.FirstIndex(); err == nil {
		h.last, err = log.LastIndex()
	}
	return h, err
}

// switchStore moves the log to the configured store. The disk must have been verified, and its doubts be in the mark. At
// each moment the directory has the old log, the new one, or both with the same entries. If the copy fails the server
// keeps the old store: one that stayed down for it would be fenced.
func (d *disk) switchStore(cfg Config) error {
	if d.file == nil {
		return nil
	}
	tmp, old := filepath.Join(cfg.Dir, switchFile), otherStore(cfg.LogStore)
	if err := os.RemoveAll(tmp); err != nil || !hasLog(cfg.Dir, old) {
		return err
	}

	if d.store == old {
		if err := d.copyLog(cfg, tmp); err != nil {
			cfg.Log.Error("log store not switched, the server keeps the old one and tries again at its next start",
				slog.String("dir", cfg.Dir), slog.String("store", old), slog.Any("err", err))
			return os.RemoveAll(tmp)
		}
		if err := d.adoptLog(cfg, tmp); err != nil {
			return fmt.Errorf("switching to log store %s: %w", cfg.LogStore, err)
		}
	}

	// The rename makes the removal atomic, and must be durable before the new log gets another entry.
	if err := renameDurably(logPath(cfg.Dir, old), tmp); err != nil {
		return fmt.Errorf("removing the log of store %s: %w", old, err)
	}
	cfg.Log.Info("log store switched", slog.String("dir", cfg.Dir), slog.String("store", d.store))
	return os.RemoveAll(tmp)
}

// copyLog writes the log to path in the configured store, and reads it back.
func (d *disk) copyLog(cfg Config, path string) error {
	// The copy must not take the space that the server needs to run. Bolt may take twice the bytes.
	if space, err := d.free(); err == nil && space.Free < uint64(2*d.file.DiskSize()+guard.RoomNeeded) {
		return fmt.Errorf("%w: %d MiB are free, %d MiB are needed", syscall.ENOSPC, space.Free>>20, (2*d.file.DiskSize()+guard.RoomNeeded)>>20)
	}
	to, err := d.openStore(cfg, cfg.LogStore, path)
	if err != nil {
		return err
	}
	if err := errors.Join(copyEntries(d.log, to), to.Close()); err != nil {
		return err
	}
	return d.compareWith(cfg, d.log, cfg.LogStore, path)
}

func copyEntries(from storage.Log, to storage.FileLog) error {
	h, err := readLogHead(from)
	if err == nil {
		err = to.Set(generationKey, h.generation)
	}
	if w, isWAL := to.(*storage.WAL); isWAL && err == nil && h.last == 0 {
		return w.SetCut(1) // or the next start would take the files for lost
	}

	var batch []*raft.Log
	for i, size := max(h.first, 1), 0; i <= h.last && err == nil; i++ {
		l := new(raft.Log)
		if err := from.GetLog(i, l); err != nil {
			return err
		}
		batch, size = append(batch, l), size+storage.FrameHead+len(l.Data)
		if size >= switchBatch || i == h.last {
			err = to.StoreLogs(batch)
			batch, size = nil, 0
		}
	}
	return err
}

// adoptLog gives the complete copy at path its name, and uses it from now on.
func (d *disk) adoptLog(cfg Config, path string) error {
	final := logPath(cfg.Dir, cfg.LogStore)
	if err := renameDurably(path, final); err != nil {
		return err
	}
	log, err := d.openStore(cfg, cfg.LogStore, final)
	if err != nil {
		return err
	}
	old := d.file
	d.log, d.file, d.store = log, log, cfg.LogStore
	return old.Close()
}

func renameDurably(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return storage.SyncFolder(filepath.Dir(to))
}
