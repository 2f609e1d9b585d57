package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/storage"
)

const (
	// SwitchFile is a log that is being written by a switch of the store, or being removed after one. It is never used.
	SwitchFile = "log.tmp"
	// switchBatch is how many bytes of entries are copied with one sync.
	switchBatch = 4 << 20
)

// OtherStore returns the log store that is not the given one.
func OtherStore(store string) string {
	if store == LogStoreWAL {
		return LogStoreBolt
	}
	return LogStoreWAL
}

// LogPath returns the file or directory in which a store keeps the log.
func LogPath(dir, store string) string {
	if store == LogStoreWAL {
		return filepath.Join(dir, WALFolder)
	}
	return filepath.Join(dir, storage.BoltLogFile)
}

// HasLog is false only if it is certain that dir has no log of that store.
func HasLog(dir, store string) bool {
	_, err := os.Lstat(LogPath(dir, store))
	return !errors.Is(err, fs.ErrNotExist)
}

// openStore opens the log of a store at path, or begins an empty one.
func (d *Disk) openStore(cfg Config, store, path string) (storage.FileLog, error) {
	if store == LogStoreWAL {
		if err := os.MkdirAll(path, 0o700); err != nil {
			return nil, err
		}
		return storage.OpenWAL(path, cfg.SegmentSize)
	}
	f, err := storage.CheckBolt(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil, err
	}
	if err != nil {
		return nil, d.Damaged("%s: %w", filepath.Base(path), err)
	}
	return storage.OpenBoltLog(path, f)
}

// openLog opens the log that the data directory has, of whichever store, and else begins one of the configured store.
func (d *Disk) openLog(cfg Config) error {
	store, other := cfg.LogStore, OtherStore(cfg.LogStore)
	if !HasLog(cfg.Dir, store) && HasLog(cfg.Dir, other) {
		store, other = other, store
	}
	log, err := d.openStore(cfg, store, LogPath(cfg.Dir, store))
	if err != nil {
		return err
	}

	// A switch that was interrupted leaves two equal logs.
	if HasLog(cfg.Dir, other) {
		if err := d.CompareWith(cfg, log, other, LogPath(cfg.Dir, other)); err != nil {
			return errors.Join(fmt.Errorf("%w: %s and %s are different logs (%w): move the one away that this server did not use last",
				ErrDamaged, WALFolder, storage.BoltLogFile, err), log.Close())
		}
	}

	found := log.Damage()
	d.Log, d.File, d.Store, d.Lost, d.lostFile = log, log, store, found.Lost, found.LostFile
	if found.Doubt != "" {
		d.Doubts = append(d.Doubts, found.Doubt)
	}
	return nil
}

// CompareWith returns an error unless the log at path is of the same disk as log, ends at the same entry, and has the
// same entries as far back as both reach.
func (d *Disk) CompareWith(cfg Config, log storage.Log, store, path string) (err error) {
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
	if h.generation, err = log.Get(GenerationKey); err != nil && !storage.Absent(err) {
		return h, err
	}
	if h.first, err = log.FirstIndex(); err == nil {
		h.last, err = log.LastIndex()
	}
	return h, err
}

// SwitchStore moves the log to the configured store. The disk must have been verified, and its doubts be in the mark. At
// each moment the directory has the old log, the new one, or both with the same entries. If the copy fails the server
// keeps the old store: one that stayed down for it would be fenced.
func (d *Disk) SwitchStore(cfg Config) error {
	if d.File == nil {
		return nil
	}
	tmp, old := filepath.Join(cfg.Dir, SwitchFile), OtherStore(cfg.LogStore)
	if err := os.RemoveAll(tmp); err != nil || !HasLog(cfg.Dir, old) {
		return err
	}

	if d.Store == old {
		if err := d.CopyLog(cfg, tmp); err != nil {
			cfg.Log.Error("log store not switched, the server keeps the old one and tries again at its next start",
				slog.String("dir", cfg.Dir), slog.String("store", old), slog.Any("err", err))
			return os.RemoveAll(tmp)
		}
		if err := d.adoptLog(cfg, tmp); err != nil {
			return fmt.Errorf("switching to log store %s: %w", cfg.LogStore, err)
		}
	}

	// The rename makes the removal atomic, and must be durable before the new log gets another entry.
	if err := renameDurably(LogPath(cfg.Dir, old), tmp); err != nil {
		return fmt.Errorf("removing the log of store %s: %w", old, err)
	}
	cfg.Log.Info("log store switched", slog.String("dir", cfg.Dir), slog.String("store", d.Store))
	return os.RemoveAll(tmp)
}

// CopyLog writes the log to path in the configured store, and reads it back.
func (d *Disk) CopyLog(cfg Config, path string) error {
	// The copy must not take the space that the server needs to run. Bolt may take twice the bytes.
	if space, err := d.Free(); err == nil && space.Free < uint64(2*d.File.DiskSize()+guard.RoomNeeded) {
		return fmt.Errorf("%w: %d MiB are free, %d MiB are needed", syscall.ENOSPC, space.Free>>20, (2*d.File.DiskSize()+guard.RoomNeeded)>>20)
	}
	to, err := d.openStore(cfg, cfg.LogStore, path)
	if err != nil {
		return err
	}
	if err := errors.Join(copyEntries(d.Log, to), to.Close()); err != nil {
		return err
	}
	return d.CompareWith(cfg, d.Log, cfg.LogStore, path)
}

func copyEntries(from storage.Log, to storage.FileLog) error {
	h, err := readLogHead(from)
	if err == nil {
		err = to.Set(GenerationKey, h.generation)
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
func (d *Disk) adoptLog(cfg Config, path string) error {
	final := LogPath(cfg.Dir, cfg.LogStore)
	if err := renameDurably(path, final); err != nil {
		return err
	}
	log, err := d.openStore(cfg, cfg.LogStore, final)
	if err != nil {
		return err
	}
	old := d.File
	d.Log, d.File, d.Store = log, log, cfg.LogStore
	return old.Close()
}

func renameDurably(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return storage.SyncFolder(filepath.Dir(to))
}
