package client

import (
	"fmt"
	"time"

	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/proto/timing"
)

// WaitKind says what a NodeWait is about. The lock servers derive severity and remedy from it; they show a
// kind that they do not know as a warning.
type WaitKind string

const (
	// WaitKernelLockspace: a mount, unmount or recovery in a lockspace of the kernel's DLM does not continue.
	WaitKernelLockspace WaitKind = "node_lockspace"
	// WaitRecovery: the kernel is recovering a lockspace or file system.
	WaitRecovery WaitKind = "node_recovery"
	// WaitDLM: the kernel's DLM cannot be used, so no cluster file system can be mounted.
	WaitDLM WaitKind = "node_dlm"
	// WaitDLMFilter: no packet filter keeps local users from the port of the kernel's DLM.
	WaitDLMFilter WaitKind = "node_dlm_filter"
	// WaitRestart: the machine must be rebooted.
	WaitRestart WaitKind = "node_restart"
	// WaitWithdrawn: a file system has withdrawn after an error, and must be unmounted.
	WaitWithdrawn WaitKind = "node_withdrawn"
	// WaitFcntl: fcntl requests on cluster file systems are not answered.
	WaitFcntl WaitKind = "node_fcntl"
	// WaitLimit: the kernel waits for locks that the servers reject because of max_locks or max_resources.
	WaitLimit WaitKind = "node_limit"
	// WaitWatchdog: Config.Watchdog names something that would not reset the machine. The library reports it by itself.
	WaitWatchdog WaitKind = "node_watchdog"
	// WaitLog: lines for Config.Log are dropped. The library reports it by itself.
	WaitLog WaitKind = "node_log_dropped"
	// WaitSettings: the node daemon runs although its settings or certificates are faulty.
	WaitSettings WaitKind = "node_settings"
	// WaitStorage: reads from a device below the lockspace hang or fail.
	WaitStorage WaitKind = "node_storage"
	// WaitStorageUnknown: the node cannot test whether its shared storage answers.
	WaitStorageUnknown WaitKind = "node_storage_unknown"
	// WaitRunDirectory: the node daemon cannot write to its run directory, so applications cannot log in.
	WaitRunDirectory WaitKind = "node_run_directory"
	// WaitDescriptors: the node daemon cannot open files.
	WaitDescriptors WaitKind = "node_descriptors"
	// WaitUserLimit: the node daemon refuses sessions, connections or calls of a local user who has too many.
	WaitUserLimit WaitKind = "node_user_limit"
	// waitSlow: heartbeats are acknowledged late. Only the library reports it.
	waitSlow WaitKind = "node_slow"
	// waitBlocked: the node daemon cannot open the connection for its applications. Only the library reports it.
	waitBlocked WaitKind = "node_connections"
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
// again without a wait when that has ended. It has no effect in an application behind a node daemon.
func (n *Node) ShowWaits(waits []NodeWait) {
	var shown []live.Wait
	for _, w := range waits {
		shown = append(shown, live.Wait{Kind: string(w.Kind), Lockspace: w.Lockspace, Text: w.Text, Since: w.Since})
	}
	n.reports.ShowWaits(shown)
}

// addReports adds all that is shown to a heartbeat, and the waits that the library reports by itself.
func (n *Node) addReports(beat *gulmv1.SessionRequest, now time.Time) {
	var first live.Wait
	if alarm := n.guard.Alarm(); alarm.Err != nil {
		first = live.Wait{Kind: string(WaitWatchdog), Text: alarm.Err.Error(), Since: alarm.Since}
	}
	n.reports.AddTo(beat, now, first, live.Wait{Kind: string(WaitLog), Text: logqueue.Of(n.cfg.Log).Warning()}, n.slowAnswers(), n.blockedConnection())
}

// blockedConnection returns a wait without a text unless a connection of Connect cannot be opened.
func (n *Node) blockedConnection() live.Wait {
	b := n.stream.Blocked()
	if b == nil {
		return live.Wait{}
	}
	return live.Wait{Kind: string(waitBlocked), Text: "it cannot open a second connection to " + b.Addr, Since: b.Since}
}

// slowAnswers returns a wait without a text unless the master answers too slowly for a harmless failover.
func (n *Node) slowAnswers() live.Wait {
	latency, limit := n.servers.Latency(), timing.AckLimit(n.servers.Expiry())
	if latency <= limit {
		return live.Wait{}
	}
	return live.Wait{
		Kind: string(waitSlow),
		Text: fmt.Sprintf("its heartbeats are acknowledged after %dms; the expiry time allows %dms", latency.Milliseconds(), limit.Milliseconds()),
	}
}
