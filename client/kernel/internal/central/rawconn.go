package central

import (
	"io"
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// rawConn reads and writes without telling Go's scheduler, which is right for a socket that never blocks. After each idle moment an ordinary
// system call wakes the runtime's monitor thread, and that costs more than the kernel's request.
type rawConn struct {
	net.Conn
	raw syscall.RawConn
}

func newRawConn(conn net.Conn) net.Conn {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return conn
	}
	return rawConn{conn, raw}
}

// Read implements net.Conn.
func (c rawConn) Read(b []byte) (int, error) {
	n, err := transfer(c.raw.Read, unix.SYS_READ, b)
	if n == 0 && err == nil && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (c rawConn) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		var n int
		n, err = transfer(c.raw.Write, unix.SYS_WRITE, b[written:])
		written += n
	}
	return written, err
}

// transfer makes one read or write when the socket is ready for it.
func transfer(whenReady func(func(fd uintptr) bool) error, call uintptr, b []byte) (int, error) {
	n, errno := uintptr(0), unix.EINTR
	err := whenReady(func(fd uintptr) bool {
		for errno = unix.EINTR; errno == unix.EINTR; {
			n, _, errno = unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
		}
		return errno != unix.EAGAIN
	})
	switch {
	case err != nil:
		return 0, err
	case errno != 0:
		return 0, errno
	}
	return int(n), nil
}
