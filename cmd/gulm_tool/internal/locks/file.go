package locks

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/kernel"
)

// findFile returns the lockspace of the cluster file system that a file is in, and the number of its inode.
func findFile(path string) (lockspace string, inode uint64, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", 0, err
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return "", 0, errors.New("inode of " + path + " is not known")
	}
	device := fmt.Sprintf("%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	for _, m := range kernel.Mounts() {
		if m.Device == device {
			return m.Lockspace, stat.Ino, nil
		}
	}
	return "", 0, fmt.Errorf("%s is in no GFS2 or OCFS2 that is mounted on this machine; for OCFS2, run this as root", path)
}
