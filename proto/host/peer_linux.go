package host

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// Peer is a process at a Unix socket. The PID is 0 for one in a PID namespace that the caller cannot see.
type Peer struct{ PID, UID int }

// PeerOf returns the process that has connected to a Unix socket.
func PeerOf(conn syscall.Conn) (Peer, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return Peer{}, err
	}
	var cred *unix.Ucred
	var credErr error
	if err := raw.Control(func(fd uintptr) { cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); err != nil {
		return Peer{}, err
	}
	if credErr != nil {
		return Peer{}, credErr
	}
	return Peer{PID: int(cred.Pid), UID: int(cred.Uid)}, nil
}
