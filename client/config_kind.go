package client

import (
	"context"
	"fmt"

	"lock_gulmd/client/internal/job"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// DefaultSocket is where the node daemon listens: /run/gulm/node.sock.
const DefaultSocket = names.DefaultSocket

// ProgramEnd says what the end of a program means for its locks, if it has not logged out.
type ProgramEnd int

// What the end of a program means.
const (
	// ReleaseLocks releases them at once. Such a program cannot mount file systems.
	ReleaseLocks ProgramEnd = ProgramEnd(gulmv1.ProgramEnd_PROGRAM_END_RELEASE)
	// KeepLocks leaves them to the next program of the same name (Config.Process) and user, which gets
	// each of them when it requests it. A request that fails or is given up leaves the lock where it was,
	// and so does a panic in RunLocked. Unlock releases it, also if a panic runs it as a deferred call.
	// They are released when the machine has booted; under PolicyManual only if it was shut down in order.
	//
	// A request converts an inherited lock at once, also in a LockSet that then fails. So ask for the earlier mode, and weaken the lock when
	// the data is consistent. Logout releases an inherited lock for which a StartLock still waits: call Cancel first, and await OnResult.
	KeepLocks ProgramEnd = ProgramEnd(gulmv1.ProgramEnd_PROGRAM_END_KEEP)
	// FenceNode fences the machine: for programs whose work goes on without them, such as the agent of
	// a mounted file system.
	FenceNode ProgramEnd = ProgramEnd(gulmv1.ProgramEnd_PROGRAM_END_FENCE)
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

// DaemonListens reports whether the node daemon of a local program accepts connections. One whose session
// has ended does not, until it has logged in again; until then the program only finds its locks lost.
// It is false for a session without a node daemon.
func (n *Node) DaemonListens(ctx context.Context) bool {
	if !n.jobs.Local {
		return false
	}
	conn, err := n.cfg.Dialer(ctx, n.cfg.Socket)
	return err == nil && conn.Close() == nil
}

// loginKind is a set of the ways in which a Config is used.
type loginKind uint8

const (
	throughDaemon loginKind = 1 << iota
	direct
	// withoutLogin is added to one of the others for WatchLeader.
	withoutLogin
)

// checkKind rejects a setting that the kind of login would ignore. c is as the caller has given it.
func (c *Config) checkKind() error {
	kind, use, remedy := direct, "in a direct login", "remove it, or remove Cluster, Node and Servers to log in through the node daemon"
	if c.local {
		kind, use, remedy = throughDaemon, "behind the node daemon", "remove it, or set Cluster, Node and Servers for a direct login"
	}
	if c.follows {
		kind, use, remedy = kind|withoutLogin, "in WatchLeader, which does not log in", "remove it"
	}
	for _, s := range []struct {
		name      string
		isSet     bool
		ignoredBy loginKind
	}{
		{"OnEnd = KeepLocks", c.OnEnd == KeepLocks, direct | withoutLogin},
		{"OnEnd = FenceNode", c.OnEnd == FenceNode, withoutLogin},
		{"Lease", c.Lease != 0, direct | withoutLogin},
		{"Locked", c.Locked, withoutLogin},
		{"Probes", len(c.Probes) > 0, throughDaemon | withoutLogin},
		{"Unimportant", c.Unimportant, throughDaemon},
		{"BootID", c.BootID != "", throughDaemon},
		{"Machine", c.Machine != "", throughDaemon},
		{"Container", c.Container != nil, throughDaemon},
		{"TLS", c.TLS != nil, throughDaemon},
		{"ProbeLimit", c.ProbeLimit != 0, throughDaemon},
	} {
		if s.isSet && s.ignoredBy&kind != 0 {
			return fmt.Errorf("client: %w", gulmerr.New(ErrInvalid, "Config.%s has no effect %s: %s", s.name, use, remedy))
		}
	}
	return nil
}
