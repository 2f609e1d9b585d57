package central

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/host"
)

// Listen opens a port for a member at which only the kernel is accepted, and root, who can do all that the kernel can.
func Listen(address netip.AddrPort, log *slog.Logger) (net.Listener, error) {
	l, err := net.Listen("tcp4", address.String())
	if err != nil {
		return nil, err
	}
	// /proc/self is the main thread, which may have entered another network namespace.
	return &kernelListener{Listener: l, log: log, sockets: "/proc/thread-self/net/tcp"}, nil
}

// kernelListener closes all connections that are not the kernel's, before anything is read from them.
type kernelListener struct {
	net.Listener
	log *slog.Logger
	// sockets is the file with the table of TCP sockets.
	sockets string
	// logged is when a rejection was logged last.
	logged time.Time
}

// rejectionPause is the least time between two log lines about rejected connections: any user can cause them.
const rejectionPause = 10 * time.Second

// Accept implements net.Listener. One goroutine may call it.
func (l *kernelListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if err = l.check(conn); err == nil {
			return newRawConn(conn), nil
		}
		if time.Since(l.logged) >= rejectionPause {
			l.logged = time.Now()
			l.log.Error("connection to the dlm master rejected, only the kernel may use it", "peer", conn.RemoteAddr().String(), "err", err)
		}
		_ = conn.Close()
	}
}

// check returns why a connection may not be the kernel's.
func (l *kernelListener) check(conn net.Conn) error {
	own, peer := conn.LocalAddr().(*net.TCPAddr).AddrPort(), conn.RemoteAddr().(*net.TCPAddr).AddrPort()
	// The kernel binds its socket to its own address. A program of root that connects for another user does not.
	if !addresses.Contains(peer.Addr().Unmap()) {
		return errors.New("it does not come from the address of a member")
	}
	// The kernel would not send again what it has sent.
	err := host.ErrNoSocket
	for i := 0; i < host.SocketTries && errors.Is(err, host.ErrNoSocket) && isConnected(conn); i++ {
		err = l.checkOwner(peer, own)
	}
	// Then the line was about this connection, and not about a later one with the same addresses.
	if err == nil && !isConnected(conn) {
		return host.ErrNoSocket
	}
	return err
}

// isConnected reports whether the other side has not reset the connection.
func isConnected(conn net.Conn) bool {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return false
	}
	var peerErr error
	return raw.Control(func(fd uintptr) { _, peerErr = unix.Getpeername(int(fd)) }) == nil && peerErr == nil
}

func (l *kernelListener) checkOwner(local, remote netip.AddrPort) error {
	f, err := os.Open(l.sockets)
	if err != nil {
		return fmt.Errorf("its owner is unknown: %w", err)
	}
	defer f.Close()
	return checkOwner(f, local, remote)
}

// checkOwner returns nil if the table has an open socket of root with these addresses. The table shows the users of a user namespace
// as those that they are outside.
func checkOwner(table io.Reader, local, remote netip.AddrPort) error {
	switch socket, err := host.FindSocket(table, unmapped(local), unmapped(remote)); {
	case err != nil:
		return err
	case !socket.Established:
		return host.ErrSocketClosed
	case socket.UID != 0:
		return fmt.Errorf("its socket belongs to user %d", socket.UID)
	}
	return nil
}

func unmapped(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }
