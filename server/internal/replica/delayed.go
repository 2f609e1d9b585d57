package replica

import (
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/storage"
)

// DelayWrites simulates a slow disk, for tests. Each write of log entries, the term or the vote first waits for as long as
// delay says.
func (c *Config) DelayWrites(delay func() time.Duration) {
	c.hooks.faults = func(d *disk.Disk) {
		d.Log, d.Stable = sleepingLog{d.Log, delay}, sleepingStable{d.Stable, delay}
		d.Sync = func() error {
			time.Sleep(delay())
			return nil
		}
	}
}

type sleepingLog struct {
	storage.Log
	delay func() time.Duration
}

// StoreLogs implements raft.LogStore.
func (s sleepingLog) StoreLogs(logs []*raft.Log) error {
	time.Sleep(s.delay())
	return s.Log.StoreLogs(logs)
}

type sleepingStable struct {
	raft.StableStore
	delay func() time.Duration
}

// Set implements raft.StableStore.
func (s sleepingStable) Set(key, val []byte) error {
	time.Sleep(s.delay())
	return s.StableStore.Set(key, val)
}

// SetUint64 implements raft.StableStore.
func (s sleepingStable) SetUint64(key []byte, val uint64) error {
	time.Sleep(s.delay())
	return s.StableStore.SetUint64(key, val)
}
