package client

import "time"

// logFlushLimit bounds the wait for Config.Log in calls after which the process may exit.
const logFlushLimit = 250 * time.Millisecond

func (c *Config) flushLog() { c.ownLogQueue.Flush(logFlushLimit) }
