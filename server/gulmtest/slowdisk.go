package gulmtest

import (
	"context"
	"syscall"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server"
	"lock_gulmd/server/internal/replica"
)

// syncAfterStop is the longest that a slow write continues after its server has stopped.
const syncAfterStop = 1500 * time.Millisecond

// SetSyncTime makes each write of a server's log, term or vote take d, also after a restart. Zero repairs the disk.
func (c *Cluster) SetSyncTime(name string, d time.Duration) {
	c.servers[name].syncTime.Store(int64(d))
}

// SetDiskError makes a server's writes of log entries and snapshots fail, also after a restart. Zero repairs the disk.
func (c *Cluster) SetDiskError(name string, errno syscall.Errno) {
	c.servers[name].diskError.Store(uintptr(errno))
}

func (h *serverHost) diskFault() error {
	if errno := syscall.Errno(h.diskError.Load()); errno != 0 {
		return errno
	}
	return nil
}

// open starts a server whose disk obeys SetSyncTime and SetDiskError. The writes of the start itself take no time: the caller holds the
// cluster's mutex, and the bubble's clock stands still while a goroutine waits for that.
func (h *serverHost) open(opt server.Options) (*server.Server, error) {
	opened := make(chan struct{})
	defer close(opened)
	slow, hurry := context.WithCancel(context.Background())
	tune := opt.Tune
	opt.Tune = func(cfg *replica.Config) {
		cfg.DelayWrites(func() time.Duration {
			if d := time.Duration(h.syncTime.Load()); d > 0 && isClosed(opened) {
				timing.Sleep(slow, d)
			}
			return 0
		})
		cfg.FailWrites(h.diskFault)
		if tune != nil {
			tune(cfg)
		}
	}
	s, err := server.Open(opt)
	if err != nil {
		hurry()
		return nil, err
	}
	// raft never answers the calls that wait behind a write when it stops. A real process ends with them, but a bubble cannot.
	go func() {
		<-s.Done()
		time.AfterFunc(syncAfterStop, hurry)
	}()
	return s, nil
}
