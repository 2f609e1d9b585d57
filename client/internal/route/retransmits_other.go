//go:build !linux

package route

import "net"

func retransmitsOf(*net.TCPConn) (count uint32, known bool) { return 0, false }
