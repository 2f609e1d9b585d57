package dlmmaster

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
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

var errNoSocket = errors.New("its socket is not in the table of this network namespace")

// check returns why a connection may not be the kernel's.
func (l *kernelListener) check(conn net.Conn) error {
	own, peer := conn.LocalAddr().(*net.TCPAddr).AddrPort(), conn.RemoteAddr().(*net.TCPAddr).AddrPort()
	// The kernel binds its socket to its own address. A program of root that connects for another user does not.
	if !addresses.Contains(peer.Addr().Unmap()) {
		return errors.New("it does not come from the address of a member")
	}
	// The table is no snapshot: a line can be missing while other sockets come and go. The kernel would not send again what it has sent.
	const tries = 5
	err := errNoSocket
	for i := 0; i < tries && errors.Is(err, errNoSocket) && isConnected(conn); i++ {
		err = l.checkOwner(peer, own)
	}
	// Then the line was about this connection, and not about a later one with the same addresses.
	if err == nil && !isConnected(conn) {
		return errNoSocket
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
// as those that they are outside. It shows root for a socket that was closed, but no inode.
func checkOwner(table io.Reader, local, remote netip.AddrPort) error {
	const (
		localField, remoteField, stateField, userField, inodeField = 1, 2, 3, 7, 9
		established                                                = "01"
	)
	from, to := tableAddress(local), tableAddress(remote)
	lines := bufio.NewScanner(table)
	for lines.Scan() {
		switch f := strings.Fields(lines.Text()); {
		case len(f) <= inodeField || f[localField] != from || f[remoteField] != to:
		case f[stateField] != established || f[inodeField] == "0":
			return errors.New("its socket is closed")
		case f[userField] != "0":
			return fmt.Errorf("its socket belongs to user %s", f[userField])
		default:
			return nil
		}
	}
	return errors.Join(errNoSocket, lines.Err())
}

// tableAddress returns an IPv4 address as the table has it.
func tableAddress(a netip.AddrPort) string {
	return fmt.Sprintf("%08X:%04X", binary.NativeEndian.Uint32(a.Addr().Unmap().AsSlice()), a.Port())
}
