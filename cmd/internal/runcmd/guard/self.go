package guard

import (
	"os"
	"path/filepath"
	"syscall"
)

// Binary is that of this process, even after an upgrade has replaced its file.
const Binary = "/proc/self/exe"

// RestoreName gives a process that was started as Binary its usual name in ps.
func RestoreName() {
	_ = os.WriteFile("/proc/self/comm", []byte(filepath.Base(os.Args[0])), 0) // only for display
}

// NewLine returns a pair of connected sockets: one for this process, and one for a child.
func NewLine() (own, childs *os.File, err error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	err = syscall.SetNonblock(fds[0], true) // for deadlines
	return os.NewFile(uintptr(fds[0]), "line"), os.NewFile(uintptr(fds[1]), "line"), err
}
