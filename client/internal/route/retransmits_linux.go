package route

import (
	"net"

	"golang.org/x/sys/unix"
)

// retransmitsOf returns how many packets a connection has sent again, and false once it is closed.
func retransmitsOf(conn *net.TCPConn) (count uint32, known bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, false
	}
	_ = raw.Control(func(fd uintptr) { // known stays false after an error
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			count, known = info.Total_retrans, true
		}
	})
	return count, known
}
