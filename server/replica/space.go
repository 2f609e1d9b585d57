package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"lock_gulmd/server/replica/internal/storage"
)

// Space is the free space of a data directory: its Level, the Free bytes and Inodes, and how many bytes are Needed
// before a server with a full disk continues.
type Space = storage.Space

// SpaceLevel says whether a data directory has enough free space.
type SpaceLevel = storage.SpaceLevel

// The levels of free space.
const (
	SpaceUnknown = storage.SpaceUnknown // not measured, not heard of lately, or the server is of release 0.1.0
	SpaceOK      = storage.SpaceOK
	SpaceLow     = storage.SpaceLow  // less than Config.WarnFree, or few inodes
	SpaceFull    = storage.SpaceFull // a write has failed: the server stores no entries and does not vote until there is free space
)

const (
	// roomPoll is how often the free space is measured.
	roomPoll = time.Second
	// inodesNeeded covers a file of the log, a snapshot and the small files.
	inodesNeeded = 8
	// probeFile exists for a moment while a server tests whether it may allocate space again.
	probeFile = "probe.tmp"
	// spareFile is a second name of lockFile: see lendInode.
	spareFile = "lock.spare"
)

// Free returns the bytes that are free for the data folder. The error is that of the file system.
func (r *Replica) Free() (uint64, error) {
	s, err := r.disk.free()
	return s.Free, err
}

// measure returns the free space of the disk with its level, which is never SpaceFull.
func (d *disk) measure(warnFree uint64) Space {
	s, err := d.free()
	if err != nil {
		return Space{}
	}
	s.Level = SpaceOK
	if s.Free < warnFree || s.FewInodes() {
		s.Level = SpaceLow
	}
	return s
}

// probeSpace allocates a file in dir and frees it again. Only that shows whether a quota has been raised.
func probeSpace(dir string, size uint64) error {
	f, err := os.OpenFile(filepath.Join(dir, probeFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if err = os.Remove(f.Name()); err == nil {
		err = storage.Allocate(f, int64(size))
	}
	return errors.Join(err, f.Close())
}

// lendInode lets open succeed on a file system without free inodes: raft's snapshot store creates and removes a test
// file when it is opened. That name is given to an existing empty file beforehand. The spare name is kept between starts
// because tmpfs charges an inode for a hard link, too. Without hard links open needs a free inode.
func lendInode(dir string, open func() error) error {
	const raftTestFile = "permTest"
	lock, spare := filepath.Join(dir, lockFile), filepath.Join(dir, spareFile)
	_ = os.Link(lock, spare)
	_ = os.Rename(spare, filepath.Join(dir, snapFolder, raftTestFile))
	err := open()
	_ = os.Link(lock, spare)
	return err
}

// checkSpace refuses to begin a new disk without free space. A disk that is in use may be full:
// its server starts, and waits where it needs space.
func checkSpace(cfg Config) error {
	s, err := storage.FreeSpace(cfg.Dir)
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(cfg.Dir, voteFile)); err != nil && s.Free < cfg.MinFree {
		return fmt.Errorf("%w: %d MiB are free in %s, a new data directory needs %d MiB: free some space", syscall.ENOSPC, s.Free>>20, cfg.Dir, cfg.MinFree>>20)
	}
	return nil
}

// watchRoom measures the free space, and lets a server with a full disk continue when there is enough.
func (r *Replica) watchRoom() {
	for r.sleep(roomPoll) {
		now := r.measureRoom()
		needed := r.guard.Room.Space().Needed
		if needed == 0 || now.Level != SpaceUnknown && (now.Free < needed || now.Inodes < inodesNeeded) {
			continue
		}
		// After any other error the write itself shows what is wrong.
		if !storage.IsFull(r.disk.probe(needed)) {
			r.guard.Room.SetNeeded(0)
			r.log.Info("disk has free space again, the server continues", slog.String("dir", r.disk.name), slog.Uint64("free_mib", now.Free>>20))
		}
	}
}

// measureRoom measures the free space, and warns when it has become low.
func (r *Replica) measureRoom() Space {
	now := r.disk.measure(r.cfg.WarnFree)
	if before := r.guard.Room.SetMeasured(now); now.Level == SpaceLow && before.Level != SpaceLow {
		r.log.Warn("little space left in the data folder", slog.String("dir", r.disk.name), slog.Uint64("free_mib", now.Free>>20),
			slog.Uint64("free_inodes", now.Inodes))
	}
	return now
}
