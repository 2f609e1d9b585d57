package storage

import (
	"errors"
	"math"
	"os"
	"strings"
	"syscall"
)

// SpaceLevel says whether a data directory has enough free space. Servers exchange these values.
type SpaceLevel uint8

// The levels of free space.
const (
	SpaceUnknown SpaceLevel = iota // not measured, or not heard of lately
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

// WarnInodes: with fewer free inodes the space is low.
const WarnInodes = 1000

// Full reports whether the server waits for free space.
func (s Space) Full() bool { return s.Level == SpaceFull }

// FewInodes reports whether the file system is short of inodes.
func (s Space) FewInodes() bool { return s.Level != SpaceUnknown && s.Inodes < WarnInodes }

// IsFull reports whether err says that the disk had no free space or inodes, or that a quota is used up. Nothing was
// written then, and the call may be repeated.
func IsFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// SaysFull is isFull for the errors of libraries that keep only the text of the cause.
func SaysFull(err error) bool {
	return err != nil && (strings.Contains(err.Error(), syscall.ENOSPC.Error()) || strings.Contains(err.Error(), syscall.EDQUOT.Error()))
}

// FreeSpace returns the bytes and inodes that are free for this server in dir, without a level.
func FreeSpace(dir string) (Space, error) {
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
