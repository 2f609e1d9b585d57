package replica

import (
	"time"

	"github.com/hashicorp/raft"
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
	for r.sleep(sizePoll) {
		space, limit := r.guard.room.space(), r.cfg.MaxLog
		if space.Level != SpaceUnknown && space.Free < r.cfg.MinFree {
			limit = min(limit, 2*segmentSize)
		}
		trimmed := r.trimLog(limit)
		if trimmed && !r.hasLongTail() || space.Full() || time.Now().Before(nextSnapshot) {
			continue
		}
		if err := r.raft.Snapshot().Error(); err != nil || !r.trimLog(limit) {
			nextSnapshot = time.Now().Add(snapshotPause)
		}
	}
}

// hasLongTail reports whether the log behind the newest snapshot has more than SnapshotBytes, and is larger than the
// snapshot. So the work for snapshots stays in proportion to that for the log.
func (r *Replica) hasLongTail() bool {
	w := r.disk.wal
	snaps, err := r.disk.snaps.List()
	if w == nil || err != nil {
		return false
	}
	var newest raft.SnapshotMeta
	if len(snaps) > 0 {
		newest = *snaps[0]
	}
	return w.sizeBehind(newest.Index) > max(r.cfg.SnapshotBytes, newest.Size)
}

// trimLog removes the oldest files of a log that is larger than limit, until it has half
// that size, as far as a snapshot covers them. It returns false if the log is still larger
// than limit.
func (r *Replica) trimLog(limit uint64) bool {
	w := r.disk.wal
	if w == nil || w.diskSize() <= int64(limit) {
		return true
	}

	// The newest entries stay for followers with a tail that was never committed: see
	// Config.TrailingLogs.
	newest, snap, err := r.disk.newestSnapshot()
	if err != nil || newest == "" {
		return false
	}
	tail := 2 * uint64(r.cfg.MaxInFlight)
	last := r.raft.LastIndex()
	first, end := w.surplus(int64(limit/2), min(snap.Index, last-min(last, tail)))
	if end == 0 {
		return false
	}

	log := &guardedLog{r.guard, r.disk.log, r.cfg.hooks.noCRC}
	return log.DeleteRange(first, end) == nil && w.diskSize() <= int64(limit)
}

// diskSize returns the bytes that the log takes.
func (w *walLog) diskSize() (n int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, s := range w.segments {
		n += s.size
	}
	return n
}

// sizeBehind returns the bytes of the entries behind an index.
func (w *walLog) sizeBehind(index uint64) (n int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, s := range w.segments {
		switch {
		case s.first > index:
			n += s.end
		case s.next() > index+1:
			n += s.end - int64(s.places[index+1-s.first].at)
		}
	}
	return n
}

// surplus returns the entries of the oldest files that have to go for the log to take no
// more than keep bytes, but none behind the entry covered; 0 and 0 if there are none.
func (w *walLog) surplus(keep int64, covered uint64) (first, last uint64) {
	size := w.diskSize()
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, s := range w.segments {
		if size <= keep || s.next() > covered+1 {
			break
		}
		size -= s.size
		first, last = w.first, s.next()-1
	}
	return first, last
}
