package session

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// DefaultSocket is where the node daemon listens.
const DefaultSocket = names.DefaultSocket

// ProgramEnd says what the end of a program means for its locks, if it has not logged out.
type ProgramEnd int

// What the end of a program means.
const (
	ReleaseLocks = ProgramEnd(gulmv1.ProgramEnd_PROGRAM_END_RELEASE)
	KeepLocks    = ProgramEnd(gulmv1.ProgramEnd_PROGRAM_END_KEEP)
	FenceNode    = ProgramEnd(gulmv1.ProgramEnd_PROGRAM_END_FENCE)
)

// useDaemon sets what a program of the node daemon needs.
func (c *Config) useDaemon() {
	c.local = true
	if c.Socket == "" {
		c.Socket = os.Getenv(names.SocketVariable)
	}
	if c.Socket == "" {
		c.Socket = DefaultSocket
	}
	c.Servers = []string{c.Socket}
	if c.Probes == nil {
		c.Probes = []Probe{} // those of the node daemon are enough
	}
}

// dialUnix connects to the node daemon.
func dialUnix(ctx context.Context, path string) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil, fmt.Errorf("%w: the node daemon is not running or cannot log in yet, for example without quorum", err)
	}
	return conn, err
}

// checkDaemon returns an error if no attempt to reach the node daemon can succeed: none has run since
// the machine booted, or this user may not use it.
func checkDaemon(ctx context.Context, cfg *Config) error {
	conn, err := cfg.Dialer(ctx, cfg.Socket)
	if err == nil {
		return conn.Close()
	}
	if errors.Is(err, fs.ErrPermission) {
		return gulmerr.New(gulmerr.ErrPermission, "this user may not use %s: add it to the group of the socket", cfg.Socket)
	}
	if !hasDaemon(cfg.Socket) {
		return gulmerr.New(ErrUnavailable, "no node daemon listens at %s, and none was started there (systemctl start gulm_noded)", cfg.Socket)
	}
	return nil
}

// hasDaemon reports whether a node daemon has begun to log in since the machine booted.
func hasDaemon(socket string) bool {
	_, err := os.Stat(filepath.Join(filepath.Dir(socket), live.ProofFile))
	return !errors.Is(err, fs.ErrNotExist) || HasLogin(filepath.Dir(socket))
}

// DaemonListens reports whether the node daemon of a local program accepts connections.
func (n *Node) DaemonListens(ctx context.Context) bool {
	if !n.cfg.local {
		return false
	}
	conn, err := n.cfg.Dialer(ctx, n.cfg.Socket)
	return err == nil && conn.Close() == nil
}
