package client

import (
	"time"

	"lock_gulmd/proto/logqueue"
)

// logFlushLimit bounds the wait for Config.Log in calls after which the process may exit.
const logFlushLimit = 250 * time.Millisecond

func (c *Config) flushLog() { c.ownLogQueue.Flush(logFlushLimit) }

// withLogWarning adds dropped log lines to the waits of a heartbeat, if there is room.
func (n *Node) withLogWarning(waits shownWaits) shownWaits {
	warning := logqueue.Of(n.cfg.Log).Warning()
	if warning == "" || len(waits) >= maxShownWaits {
		return waits
	}
	return append(waits[:len(waits):len(waits)], NodeWait{Kind: WaitLog, Text: warning})
}

// withAlarm puts the alarm of the watchdog first among the waits of a heartbeat.
func (n *Node) withAlarm(waits shownWaits) shownWaits {
	a := n.guard.Alarm()
	if a.Err == nil {
		return waits
	}
	alarm := NodeWait{Kind: WaitWatchdog, Text: a.Err.Error(), Since: a.Since}
	return append(shownWaits{alarm}, waits[:min(len(waits), maxShownWaits-1)]...)
}
