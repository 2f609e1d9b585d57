package session

import (
	"context"

	"lock_gulmd/client/internal/job"
	gulmv1 "lock_gulmd/proto/gulm/v1"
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
	c.Socket = job.FindSocket(c.Socket)
	c.Servers = []string{c.Socket}
	if c.Probes == nil {
		c.Probes = []Probe{} // those of the node daemon are enough
	}
}

// DaemonListens reports whether the node daemon of a local program accepts connections.
func (n *Node) DaemonListens(ctx context.Context) bool {
	if !n.cfg.local {
		return false
	}
	conn, err := n.cfg.Dialer(ctx, n.cfg.Socket)
	return err == nil && conn.Close() == nil
}
