package gulmtest

import (
	"time"

	"lock_gulmd/server"
	"lock_gulmd/server/replica"
)

// SetSyncTime makes each write of a server's log, term or vote take d, also after a restart. Zero repairs the disk.
func (c *Cluster) SetSyncTime(name string, d time.Duration) {
	c.servers[name].syncTime.Store(int64(d))
}

// open starts a server whose disk obeys SetSyncTime. The writes of the start itself take no time: the caller holds the
// cluster's mutex, and the bubble's clock stands still while a goroutine waits for that.
func (h *serverHost) open(opt server.Options) (*server.Server, error) {
	opened := make(chan struct{})
	defer close(opened)
	tune := opt.Tune
	opt.Tune = func(cfg *replica.Config) {
		cfg.DelayWrites(func() time.Duration {
			if !isClosed(opened) {
				return 0
			}
			return time.Duration(h.syncTime.Load())
		})
		if tune != nil {
			tune(cfg)
		}
	}
	return server.Open(opt)
}
