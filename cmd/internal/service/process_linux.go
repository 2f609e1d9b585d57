package service

import (
	"os"

	"golang.org/x/sys/unix"
)

// openProcess returns a descriptor that is readable once the process has exited. It fails for 0.
func openProcess(pid int) (int, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	return fd, os.NewSyscallError("pidfd_open", err)
}
