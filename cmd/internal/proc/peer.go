package proc

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// PeerOf returns the process that has connected to a Unix socket, without its start time. The PID is 0 for a process in a PID
// namespace that the caller cannot see.
func PeerOf(conn syscall.Conn) (Process, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return Process{}, err
	}
	var cred *unix.Ucred
	var credErr error
	if err := raw.Control(func(fd uintptr) { cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); err != nil {
		return Process{}, err
	}
	if credErr != nil {
		return Process{}, credErr
	}
	return Process{PID: int(cred.Pid), UID: int(cred.Uid)}, nil
}
