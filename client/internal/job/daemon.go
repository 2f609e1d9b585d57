package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// FindSocket returns the socket of the node daemon for an application that has set this one, or "".
func FindSocket(set string) string {
	return cmp.Or(set, os.Getenv(names.SocketVariable), names.DefaultSocket)
}

// DialUnix connects to the node daemon.
func DialUnix(ctx context.Context, path string) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil, fmt.Errorf("%w: the node daemon is not running or cannot log in yet, for example without quorum", err)
	}
	return conn, err
}

// CheckDaemon returns an error if no attempt to reach the node daemon can succeed: none has run since
// the machine booted, or this user may not use it.
func CheckDaemon(ctx context.Context, cfg *route.Config) error {
	conn, err := cfg.Dialer(ctx, cfg.Socket)
	if err == nil {
		return conn.Close()
	}
	if errors.Is(err, fs.ErrPermission) {
		return gulmerr.New(gulmerr.ErrPermission, "this user may not use %s: add it to the group of the socket", cfg.Socket)
	}
	if !hasDaemon(cfg.Socket) {
		return gulmerr.New(gulmerr.ErrUnavailable, "no node daemon listens at %s, and none was started there (systemctl start gulm_noded)", cfg.Socket)
	}
	return nil
}

// hasDaemon reports whether a node daemon has begun to log in since the machine booted.
func hasDaemon(socket string) bool {
	_, err := os.Stat(filepath.Join(filepath.Dir(socket), live.ProofFile))
	return !errors.Is(err, fs.ErrNotExist) || HasLogin(filepath.Dir(socket))
}

// LoginFile has the login ID of the node daemon's session.
const LoginFile = "login"

// EndedFile takes its place when the servers have ended the session, until a later one logs out: programs may still run.
const EndedFile = "ended"

// HasLogin reports whether the node daemon with this run folder is logged in, or has ended without a
// logout since the machine booted.
func HasLogin(runDir string) bool {
	return slices.ContainsFunc([]string{LoginFile, EndedFile}, func(name string) bool {
		_, err := os.Stat(filepath.Join(runDir, name))
		return !errors.Is(err, fs.ErrNotExist)
	})
}
