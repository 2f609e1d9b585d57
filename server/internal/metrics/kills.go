package metrics

import gulmv1 "lock_gulmd/proto/gulm/v1"

// KillReason has a name for events and metrics, and a text for people.
type KillReason struct{ Name, Text string }

// KillReasons has all of them.
var KillReasons = map[gulmv1.KillReason]KillReason{
	gulmv1.KillReason_KILL_REASON_UNSPECIFIED:    {"other", "the log of its node daemon has the reason"},
	gulmv1.KillReason_KILL_REASON_LEASE:          {"lease", "its lease was expiring"},
	gulmv1.KillReason_KILL_REASON_SESSION_OVER:   {"session_over", "the session of its node had ended"},
	gulmv1.KillReason_KILL_REASON_MAX_TIME:       {"max_time", "it reached its maximum run time"},
	gulmv1.KillReason_KILL_REASON_SHUTDOWN:       {"shutdown", "its machine was shutting down"},
	gulmv1.KillReason_KILL_REASON_NO_DAEMON:      {"no_daemon", "no node daemon was left to supervise its lease"},
	gulmv1.KillReason_KILL_REASON_DAMAGED_RECORD: {"damaged_record", "its record in the run directory was damaged"},
	gulmv1.KillReason_KILL_REASON_LOCK_IN_DOUBT:  {"lock_in_doubt", "its lock was lost"},
	gulmv1.KillReason_KILL_REASON_OPERATOR:       {"operator", "an operator ended it"},
	gulmv1.KillReason_KILL_REASON_STOPPED:        {"stopped", "it had its lock, but stayed stopped before its command started"},
	gulmv1.KillReason_KILL_REASON_STOP_TIMEOUT:   {"stop_timeout", "it was asked to stop, and did not exit in time"},
}

// KillReasonOf returns a reason, which is "other" for one of a later version.
func KillReasonOf(r gulmv1.KillReason) KillReason {
	if known, ok := KillReasons[r]; ok {
		return known
	}
	return KillReasons[gulmv1.KillReason_KILL_REASON_UNSPECIFIED]
}
