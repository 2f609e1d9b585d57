package replica

import (
	"errors"
	"os"
	"syscall"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/storage"
)

// FailWrites simulates a full or broken disk, for tests. While fault returns an error, writes of log entries and snapshots
// fail with it. ENOSPC also leaves no free space. It must be called after DelayWrites.
func (c *Config) FailWrites(fault func() error) {
	earlier := c.hooks.faults
	c.hooks.faults = func(d *disk.Disk) {
		if earlier != nil {
			earlier(d)
		}
		d.Log, d.Snaps = failingLog{d.Log, fault}, failingSnapshots{d.Snaps, fault}
		probe, free := d.Probe, d.Free
		d.Probe = func(size uint64) error { return errors.Join(fault(), probe(size)) }
		d.Free = func() (Space, error) {
			space, err := free()
			if errors.Is(fault(), syscall.ENOSPC) {
				space.Free = 0
			}
			return space, err
		}
	}
}

type failingLog struct {
	storage.Log
	fault func() error
}

// StoreLogs implements raft.LogStore.
func (f failingLog) StoreLogs(logs []*raft.Log) error {
	if err := f.fault(); err != nil {
		return &os.PathError{Op: "write", Path: "log", Err: err}
	}
	return f.Log.StoreLogs(logs)
}

type failingSnapshots struct {
	raft.SnapshotStore
	fault func() error
}

// Create implements raft.SnapshotStore.
func (f failingSnapshots) Create(
	v raft.SnapshotVersion, index, term uint64, servers raft.Configuration, serversIndex uint64, t raft.Transport,
) (raft.SnapshotSink, error) {
	if err := f.fault(); err != nil {
		return nil, &os.PathError{Op: "mkdir", Path: "snapshot", Err: err}
	}
	return f.SnapshotStore.Create(v, index, term, servers, serversIndex, t)
}
