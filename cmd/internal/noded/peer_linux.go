package noded

import (
	"errors"
	"net"
	"strconv"
	"syscall"
	"unicode/utf8"

	"google.golang.org/grpc/credentials"

	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/host"
)

// peerCredentials asks the kernel who connects to a socket.
type peerCredentials struct {
	credentials.TransportCredentials
	socket *socket
}

// ServerHandshake implements credentials.TransportCredentials.
func (p peerCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c := programs.Caller{CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, Lockspaces: p.socket.lockspaces}
	peer, err := host.PeerOf(conn.(syscall.Conn))
	if err != nil {
		return nil, nil, err
	}
	if peer.PID == 0 {
		return nil, nil, errors.New("the caller is in a pid namespace that this process cannot see: run gulm_noded on the host")
	}
	if c.Process, err = proc.Find(peer.PID, peer.UID); err != nil {
		return nil, nil, err
	}
	return conn, c, nil
}

// Clone implements credentials.TransportCredentials.
func (p peerCredentials) Clone() credentials.TransportCredentials { return p }

// maxUserName is the longest name in bytes that the lock servers accept in a login.
const maxUserName = 32

// userName returns the name of a user, or its number.
func userName(uid int) string {
	if name := proc.UserName(uid); len(name) <= maxUserName && utf8.ValidString(name) {
		return name
	}
	return strconv.Itoa(uid)
}
