package noded

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"lock_gulmd/fence/procstat"
)

// process is a local process, which the kernel names.
type process struct {
	pid, uid int
	// started is when it started, in clock ticks since the boot: with the pid it names one process only.
	started uint64
}

// caller is the process at the other end of a connection.
type caller struct {
	credentials.CommonAuthInfo
	process
	// socket is the one that it has connected to.
	socket *socket
}

// AuthType implements credentials.AuthInfo.
func (caller) AuthType() string { return "unix" }

// callerOf returns the process that makes a call.
func callerOf(ctx context.Context) (caller, error) {
	if p, ok := peer.FromContext(ctx); ok {
		if c, ok := p.AuthInfo.(caller); ok {
			return c, nil
		}
	}
	return caller{}, errors.New("the caller's process is not known")
}

// peerCredentials asks the kernel who connects to a socket.
type peerCredentials struct {
	credentials.TransportCredentials
	socket *socket
}

// ServerHandshake implements credentials.TransportCredentials.
func (p peerCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c := caller{CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, socket: p.socket}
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
	if c.process, err = findProcess(int(cred.Pid), int(cred.Uid)); err != nil {
		return nil, nil, err
	}
	return conn, c, nil
}

// Clone implements credentials.TransportCredentials.
func (p peerCredentials) Clone() credentials.TransportCredentials { return p }

// findProcess returns the process that has a pid now.
func findProcess(pid, uid int) (process, error) {
	stat, err := procstat.Process(pid)
	if err != nil {
		return process{}, fmt.Errorf("process %d: %w", pid, err)
	}
	return process{pid, uid, stat.Start}, nil
}

// isStopped reports whether the process is stopped by a signal or a debugger.
func (p process) isStopped() bool {
	now, err := procstat.Process(p.pid)
	return err == nil && now.Start == p.started && (now.State == 'T' || now.State == 't')
}

// awaitEnd returns when all threads of the process have ended, or with an error when ctx ends. Whether it
// has been reaped, stopped or replaced by another program does not matter.
func (p process) awaitEnd(ctx context.Context) error {
	fd, err := unix.PidfdOpen(p.pid, unix.PIDFD_NONBLOCK)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("pidfd_open (Linux 5.10 is needed): %w", err)
	}
	f := os.NewFile(uintptr(fd), "pidfd") // the runtime waits for it without a thread
	defer f.Close()
	if now, err := findProcess(p.pid, p.uid); err != nil || now.started != p.started {
		return nil // another process has the pid by now
	}

	stop := context.AfterFunc(ctx, func() { _ = f.Close() })
	defer stop()
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	err = conn.Read(func(fd uintptr) bool {
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		return err == nil && ready > 0
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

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
