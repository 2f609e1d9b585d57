package client

import (
	"time"
)

// WaitKind says what a NodeWait is about. The lock servers derive severity and remedy from it; they show a
// kind that they do not know as a warning.
type WaitKind string

const (
	// WaitRecovery: the kernel is recovering a lockspace or file system.
	WaitRecovery WaitKind = "node_recovery"
	// WaitRestart: the machine must be rebooted.
	WaitRestart WaitKind = "node_restart"
	// WaitWithdrawn: a file system has withdrawn after an error, and must be unmounted.
	WaitWithdrawn WaitKind = "node_withdrawn"
	// WaitWatchdog: Config.Watchdog names something that would not reset the machine. The library reports it by itself.
	WaitWatchdog WaitKind = "node_watchdog"
	// WaitLog: lines for Config.Log are dropped. The library reports it by itself.
	WaitLog WaitKind = "node_log_dropped"
	// WaitStorage: reads from a device below the lockspace hang or fail.
	WaitStorage WaitKind = "node_storage"
	// WaitStorageUnknown: the node cannot test whether its shared storage answers.
	WaitStorageUnknown WaitKind = "node_storage_unknown"
)

// NodeWait is something that a node waits for, and that the lock servers cannot see themselves.
type NodeWait struct {
	Kind WaitKind
	// Lockspace may be empty.
	Lockspace string
	// Text is one sentence for operators. It is cut to 256 bytes.
	Text string
	// Since is when the wait began; zero if that is not known.
	Since time.Time
}

// ShowWaits replaces the list of what this node waits for; only the first 16 count. The list is sent with
// every heartbeat, so "gulm_tool status" shows it from the next one on, also after a failover. Call it
// again without a wait when that has ended. Behind a node daemon it returns ErrInvalid.
func (n *Node) ShowWaits(waits []NodeWait) error {
	n.engine().ShowWaits(each(waits, NodeWait.engine))
	return n.engine().CheckShowsWaits()
}
