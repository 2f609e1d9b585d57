package noded

import (
	"errors"
	"net"
	"os/user"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/credentials"

	"lock_gulmd/cmd/internal/noded/proc"
	"lock_gulmd/cmd/internal/noded/programs"
)

// peerCredentials asks the kernel who connects to a socket.
type peerCredentials struct {
	credentials.TransportCredentials
	socket *socket
}

// ServerHandshake implements credentials.TransportCredentials.
func (p peerCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c := programs.Caller{CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, Lockspaces: p.socket.lockspaces}
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return nil, nil, err
	}
	var cred *unix.Ucred
	var credErr error
	if err := raw.Control(func(fd uintptr) { cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); err != nil {
		return nil, nil, err
	}
	if credErr != nil {
		return nil, nil, credErr
	}
	if cred.Pid == 0 {
		return nil, nil, errors.New("the caller is in a pid namespace that this process cannot see: run gulm_noded on the host")
	}
	if c.Process, err = proc.Find(int(cred.Pid), int(cred.Uid)); err != nil {
		return nil, nil, err
	}
	return conn, c, nil
}

// Clone implements credentials.TransportCredentials.
func (p peerCredentials) Clone() credentials.TransportCredentials { return p }

// userNames remembers the names of users.
var userNames sync.Map

// userName returns the name of a user, or its number.
func userName(uid int) string {
	if name, ok := userNames.Load(uid); ok {
		return name.(string)
	}
	name := strconv.Itoa(uid)
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	userNames.Store(uid, name)
	return name
}
