package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"lock_gulmd/server/internal/replica/storage"
)

const (
	// probeFile exists for a moment while a server tests whether it may allocate space again.
	probeFile = "probe.tmp"
	// spareFile is a second name of LockFile: see lendInode.
	spareFile = "lock.spare"
)

// Measure returns the free space of the disk with its level, which is never SpaceFull.
func (d *Disk) Measure(warnFree uint64) storage.Space {
	s, err := d.Free()
	if err != nil {
		return storage.Space{}
	}
	s.Level = storage.SpaceOK
	if s.Free < warnFree || s.FewInodes() {
		s.Level = storage.SpaceLow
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
	lock, spare := filepath.Join(dir, LockFile), filepath.Join(dir, spareFile)
	_ = os.Link(lock, spare)
	_ = os.Rename(spare, filepath.Join(dir, SnapFolder, raftTestFile))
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
	if _, err := os.Stat(filepath.Join(cfg.Dir, VoteFile)); err != nil && s.Free < cfg.MinFree {
		return fmt.Errorf("%w: %d MiB are free in %s, a new data directory needs %d MiB: free some space", syscall.ENOSPC, s.Free>>20, cfg.Dir, cfg.MinFree>>20)
	}
	return nil
}

// scratchFile is a file without a name in the data directory. Calls of sync must not overlap.
type scratchFile struct {
	dir  string
	file atomic.Pointer[os.File] // nil until the first sync
}

// sync overwrites one block and syncs it, as an append to the preallocated log does.
func (s *scratchFile) sync() error {
	if s.file.Load() == nil {
		f, err := os.OpenFile(filepath.Join(s.dir, probeFile), os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		s.file.Store(f)
		_ = os.Remove(f.Name()) // probeSpace may have been first
	}
	f := s.file.Load()
	if _, err := f.WriteAt([]byte{1}, 0); err != nil {
		return err
	}
	return unix.Fdatasync(int(f.Fd()))
}

func (s *scratchFile) close() error {
	if f := s.file.Load(); f != nil {
		return f.Close()
	}
	return nil
}
