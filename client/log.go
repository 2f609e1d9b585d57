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
