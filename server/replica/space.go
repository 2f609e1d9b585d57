package replica

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// SpaceLevel says whether a data directory has enough free space. Servers exchange these values.
type SpaceLevel uint8

// The levels of free space.
const (
	SpaceUnknown SpaceLevel = iota // not measured, not heard of lately, or the server is of release 0.1.0
	SpaceOK
	SpaceLow  // less than Config.WarnFree, or few inodes
	SpaceFull // a write has failed: the server stores no entries and does not vote until there is free space
)

// Space is the free space of a data directory. All fields have a fixed size, since it is part of answerNote.
type Space struct {
	Level SpaceLevel
	// Free is in bytes. It does not reflect a user's quota.
	Free uint64
	// Inodes is the number of free inodes, math.MaxUint64 if the file system has no limit.
	Inodes uint64
	// Needed is how many bytes must be free for a server with a full disk to continue, 0 for any other.
	Needed uint64
}

const (
	// warnInodes: with fewer free inodes the space is low.
	warnInodes = 1000
	// inodesNeeded covers a file of the log, a snapshot and the small files.
	inodesNeeded = 8
	// probeFile exists for a moment while a server tests whether it may allocate space again.
	probeFile = "probe.tmp"
	// spareFile is a second name of lockFile: see lendInode.
	spareFile = "lock.spare"
)

// Full reports whether the server waits for free space.
func (s Space) Full() bool { return s.Level == SpaceFull }

// FewInodes reports whether the file system is short of inodes.
func (s Space) FewInodes() bool { return s.Level != SpaceUnknown && s.Inodes < warnInodes }

// Free returns the bytes that are free for the data folder. The error is that of the file system.
func (r *Replica) Free() (uint64, error) {
	s, err := r.disk.free()
	return s.Free, err
}

// isFull reports whether err says that the disk had no free space or inodes, or that a quota is used up. Nothing was
// written then, and the call may be repeated.
func isFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// saysFull is isFull for the errors of libraries that keep only the text of the cause.
func saysFull(err error) bool {
	return err != nil && (strings.Contains(err.Error(), syscall.ENOSPC.Error()) || strings.Contains(err.Error(), syscall.EDQUOT.Error()))
}

// freeSpace returns the bytes and inodes that are free for this server in dir, without a level.
func freeSpace(dir string) (Space, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return Space{}, &os.PathError{Op: "free space of", Path: dir, Err: err}
	}
	s := Space{Free: st.Bavail * uint64(st.Bsize), Inodes: st.Ffree}
	if st.Files == 0 {
		s.Inodes = math.MaxUint64
	}
	return s, nil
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
		err = allocate(f, int64(size))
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
	s, err := freeSpace(cfg.Dir)
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(cfg.Dir, voteFile)); err != nil && s.Free < cfg.MinFree {
		return fmt.Errorf("%w: %d MiB are free in %s, a new data folder needs %d MiB: make room", syscall.ENOSPC, s.Free>>20, cfg.Dir, cfg.MinFree>>20)
	}
	return nil
}
