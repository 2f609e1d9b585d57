package logpos

import (
	"os"

	"golang.org/x/sys/unix"
)

// LockAlone locks an open file if no other process has it locked.
func LockAlone(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }
