package replica

import (
	"cmp"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/storage"
)

const (
	// sizePoll is how often the size of the log is checked.
	sizePoll = 5 * time.Second
	// snapshotPause is how long no other snapshot is tried for the size of the log after one that has failed or
	// has left the log too large.
	snapshotPause = time.Minute
)

// limitLog keeps the log within MaxLog, and smaller while the disk has little free space. It makes a snapshot when a
// start would have to apply much of the log.
func (r *Replica) limitLog() {
	var nextSnapshot time.Time
	for r.sleep(timing.PollPause(sizePoll)) {
		space, limit := r.guard.Room.Space(), r.cfg.MaxLog
		if space.Level != SpaceUnknown && space.Free < r.cfg.MinFree {
			limit = min(limit, 2*storage.SegmentSize)
		}
		trimmed := r.trimLog(limit)
		if w := r.disk.File; w != nil {
			r.logSize.Store(w.DiskSize())
		}
		if trimmed && !r.hasLongTail() || space.Full() || time.Now().Before(nextSnapshot) {
			continue
		}
		if err := r.raft.Snapshot().Error(); err != nil || !r.trimLog(limit) {
			nextSnapshot = time.Now().Add(snapshotPause)
		}
	}
}

// LogSize returns the bytes that the log took when it was last checked, and Config.MaxLog. It does not wait for the disk.
func (r *Replica) LogSize() (size, limit uint64) { return uint64(r.logSize.Load()), r.cfg.MaxLog }

// hasLongTail reports whether the log behind the newest snapshot has more than SnapshotBytes, and is larger than the
// snapshot. So the work for snapshots stays in proportion to that for the log.
func (r *Replica) hasLongTail() bool {
	w := r.disk.File
	snaps, err := r.disk.Snaps.List()
	if w == nil || err != nil {
		return false
	}
	var newest raft.SnapshotMeta
	if len(snaps) > 0 {
		newest = *snaps[0]
	}
	return w.SizeBehind(newest.Index) > max(r.cfg.SnapshotBytes, newest.Size)
}

// trimLog removes the oldest entries of a log that is larger than limit, until it has half
// that size, as far as a snapshot covers them. It returns false if the log is still larger
// than limit.
func (r *Replica) trimLog(limit uint64) bool {
	w := r.disk.File
	if w == nil || w.DiskSize() <= int64(limit) {
		return true
	}

	// The newest entries stay for followers with a tail that was never committed: see
	// Config.TrailingLogs.
	newest, snap, err := r.disk.NewestSnapshot()
	if err != nil || newest == "" {
		return false
	}
	tail := 2 * uint64(r.cfg.MaxInFlight)
	last := r.raft.LastIndex()
	first, end := w.Surplus(int64(limit/2), min(snap.Index, last-min(last, tail)))
	if end == 0 {
		return false
	}

	log := &guard.Log{Guard: r.guard, Inner: r.disk.Log}
	return log.DeleteRange(first, end) == nil && w.DiskSize() <= int64(limit)
}

// LogStore returns the kind of the log store in use, LogStoreWAL or LogStoreBolt. It differs from Config.LogStore if the
// switch to that one has failed.
func (r *Replica) LogStore() string { return cmp.Or(r.disk.Store, r.cfg.LogStore) }
