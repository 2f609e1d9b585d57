package machine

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
	// WaitCannotReplay: a GFS2 is blocked by a failed node's journal that its mount does not know.
	WaitCannotReplay WaitKind = "node_cannot_replay"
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
	// WaitSocket: a socket of the node daemon has been deleted.
	WaitSocket WaitKind = "node_socket"
	// WaitDescriptors: the node daemon cannot open files.
	WaitDescriptors WaitKind = "node_descriptors"
	// WaitUserLimit: the node daemon refuses sessions, connections or calls of a local user who has too many.
	WaitUserLimit WaitKind = "node_user_limit"
	// waitSlow: heartbeats are acknowledged late. Only the library reports it.
	waitSlow WaitKind = "node_slow"
	// waitStalls: some heartbeats are acknowledged very late. Only the library reports it.
	waitStalls WaitKind = "node_stalls"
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
// again without a wait when that has ended.
func (l *Login) ShowWaits(waits []NodeWait) {
	var shown []live.Wait
	for _, w := range waits {
		shown = append(shown, live.Wait{Kind: string(w.Kind), Lockspace: w.Lockspace, Text: w.Text, Since: w.Since})
	}
	l.reports.ShowWaits(shown)
}

// addReports adds all that is shown to a heartbeat, and the waits that the library reports by itself.
func (l *Login) addReports(beat *gulmv1.SessionRequest, now time.Time) {
	if ending := l.cfg.Ending; ending != nil {
		beat.EndsJobs, beat.Ending = true, ending()
	}
	if drained := l.cfg.Drained; drained != nil {
		beat.Drained = new(drained())
	}
	var first live.Wait
	if alarm := l.guard.Alarm(); alarm.Err != nil {
		first = live.Wait{Kind: string(WaitWatchdog), Text: alarm.Err.Error(), Since: alarm.Since}
	}
	dropped := live.Wait{Kind: string(WaitLog), Text: logqueue.Of(l.core.Config().Log).Warning()}
	l.reports.AddTo(beat, now, first, dropped, l.slowAnswers(), l.stalledAnswers(now), l.blockedConnection())
}

// stalledAnswers returns a wait without a text unless the master's answers keep stalling.
func (l *Login) stalledAnswers(now time.Time) live.Wait {
	since, count := l.core.Stream.Stalls(now)
	if count == 0 {
		return live.Wait{}
	}
	text := fmt.Sprintf("its heartbeats have stalled %d times in %v", count, now.Sub(since).Round(time.Second))
	return live.Wait{Kind: string(waitStalls), Text: text, Since: since}
}

// blockedConnection returns a wait without a text unless a connection of Connect cannot be opened.
func (l *Login) blockedConnection() live.Wait {
	b := l.core.Stream.Blocked()
	if b == nil {
		return live.Wait{}
	}
	return live.Wait{Kind: string(waitBlocked), Text: "it cannot open a second connection to " + b.Addr, Since: b.Since}
}

// slowAnswers returns a wait without a text unless the master answers too slowly for a harmless failover.
func (l *Login) slowAnswers() live.Wait {
	latency, limit := l.core.Servers.Latency(), timing.AckLimit(l.core.Servers.Expiry())
	if latency <= limit {
		return live.Wait{}
	}
	return live.Wait{
		Kind: string(waitSlow),
		Text: fmt.Sprintf("its heartbeats are acknowledged after %dms; the expiry time allows %dms", latency.Milliseconds(), limit.Milliseconds()),
	}
}
