package host

import (
	"os"
	"syscall"
)

// Binary is that of this process, even after an upgrade has replaced its file.
const Binary = "/proc/self/exe"

// SetName sets the name that ps shows. That of a process which was started as Binary is "exe".
func SetName(name string) error { return os.WriteFile("/proc/self/comm", []byte(name), 0) }

// NewLine returns a pair of connected sockets: one for this process, and one for a child.
func NewLine() (own, childs *os.File, err error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	err = syscall.SetNonblock(fds[0], true) // for deadlines
	return os.NewFile(uintptr(fds[0]), "line"), os.NewFile(uintptr(fds[1]), "line"), err
}
