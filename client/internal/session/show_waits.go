package session

import (
	"fmt"
	"time"

	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/proto/timing"
)

// WaitKind says what a NodeWait is about.
type WaitKind string

const (
	// WaitKernelLockspace: a mount, unmount or recovery in a lockspace of the kernel's DLM does not continue.
	WaitKernelLockspace WaitKind = "node_lockspace"
	WaitRecovery        WaitKind = "node_recovery"
	// WaitDLM: the kernel's DLM cannot be used, so no cluster file system can be mounted.
	WaitDLM WaitKind = "node_dlm"
	// WaitDLMFilter: no packet filter keeps local users from the port of the kernel's DLM.
	WaitDLMFilter WaitKind = "node_dlm_filter"
	WaitRestart   WaitKind = "node_restart"
	WaitWithdrawn WaitKind = "node_withdrawn"
	// WaitCannotReplay: a GFS2 is blocked by a failed node's journal that its mount does not know.
	WaitCannotReplay WaitKind = "node_cannot_replay"
	// WaitFcntl: fcntl requests on cluster file systems are not answered.
	WaitFcntl WaitKind = "node_fcntl"
	// WaitLimit: the kernel waits for locks that the servers reject because of max_locks or max_resources.
	WaitLimit    WaitKind = "node_limit"
	WaitWatchdog WaitKind = "node_watchdog"
	WaitLog      WaitKind = "node_log_dropped"
	// WaitSettings: the node daemon runs although its settings or certificates are faulty.
	WaitSettings       WaitKind = "node_settings"
	WaitStorage        WaitKind = "node_storage"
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
	Kind      WaitKind
	Lockspace string
	Text      string
	Since     time.Time
}

// CheckShowsWaits returns an error if the node sends no heartbeats that could carry its waits.
func (n *Node) CheckShowsWaits() error {
	if n.cfg.local {
		return fmt.Errorf("client: ShowWaits has no effect behind the node daemon; use a direct login: %w", ErrInvalid)
	}
	return nil
}

// ShowWaits replaces the list of what this node waits for; only the first 16 count.
func (n *Node) ShowWaits(waits []NodeWait) {
	var shown []live.Wait
	for _, w := range waits {
		shown = append(shown, live.Wait{Kind: string(w.Kind), Lockspace: w.Lockspace, Text: w.Text, Since: w.Since})
	}
	n.machine.reports.ShowWaits(shown)
}

// addReports adds all that is shown to a heartbeat, and the waits that the library reports by itself.
func (m *Machine) addReports(beat *gulmv1.SessionRequest, now time.Time) {
	if ending := m.node.cfg.Ending; ending != nil {
		beat.EndsJobs, beat.Ending = true, ending()
	}
	var first live.Wait
	if alarm := m.guard.Alarm(); alarm.Err != nil {
		first = live.Wait{Kind: string(WaitWatchdog), Text: alarm.Err.Error(), Since: alarm.Since}
	}
	dropped := live.Wait{Kind: string(WaitLog), Text: logqueue.Of(m.node.cfg.Log).Warning()}
	m.reports.AddTo(beat, now, first, dropped, m.slowAnswers(), m.stalledAnswers(now), m.blockedConnection())
}

// stalledAnswers returns a wait without a text unless the master's answers keep stalling.
func (m *Machine) stalledAnswers(now time.Time) live.Wait {
	since, count := m.node.stream.Stalls(now)
	if count == 0 {
		return live.Wait{}
	}
	text := fmt.Sprintf("its heartbeats have stalled %d times in %v", count, now.Sub(since).Round(time.Second))
	return live.Wait{Kind: string(waitStalls), Text: text, Since: since}
}

// blockedConnection returns a wait without a text unless a connection of Connect cannot be opened.
func (m *Machine) blockedConnection() live.Wait {
	b := m.node.stream.Blocked()
	if b == nil {
		return live.Wait{}
	}
	return live.Wait{Kind: string(waitBlocked), Text: "it cannot open a second connection to " + b.Addr, Since: b.Since}
}

// slowAnswers returns a wait without a text unless the master answers too slowly for a harmless failover.
func (m *Machine) slowAnswers() live.Wait {
	latency, limit := m.node.servers.Latency(), timing.AckLimit(m.node.servers.Expiry())
	if latency <= limit {
		return live.Wait{}
	}
	return live.Wait{
		Kind: string(waitSlow),
		Text: fmt.Sprintf("its heartbeats are acknowledged after %dms; the expiry time allows %dms", latency.Milliseconds(), limit.Milliseconds()),
	}
}
