package job

import (
	"os"

	"golang.org/x/sys/unix"
)

// lockFamily locks an open file, together with all processes that inherit it.
func lockFamily(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) }

// lockByte sets a lock that belongs to this open file alone, and does not conflict with that of lockFamily.
func lockByte(fd uintptr, at int64) error {
	return unix.FcntlFlock(fd, unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: at, Len: 1})
}

// keepOpen lets a file stay open when this process becomes another program.
func keepOpen(f *os.File) error {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETFD, 0)
	return err
}

// isOwnFolder reports whether path is a folder that only this user can write to.
func isOwnFolder(path string) bool {
	var st unix.Stat_t
	err := unix.Lstat(path, &st)
	return err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR && int(st.Uid) == os.Getuid() && st.Mode&0o022 == 0
}
