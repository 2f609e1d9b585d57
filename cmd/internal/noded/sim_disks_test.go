package noded

import (
	"slices"
	"syscall"
	"time"

	"lock_gulmd/server/servertest"
)

// These are the defects of the lock servers' disks.

// hangTime is how long a write to a hanging disk takes. A server gives up before that.
const hangTime = servertest.ReplicaDefaultStoreStallLimit + 10*time.Second

func (w *room) slowDisks(s step) *defect {
	return w.delayWrites(oneOrAll(s, w.anyServer(s), w.servers), s.delay)
}

func (w *room) hangDisk(s step) *defect {
	return w.mayStop(w.delayWrites([]string{w.anyServer(s)}, hangTime))
}

func (w *room) fillDisk(s step) *defect {
	return w.failWrites([]string{w.anyServer(s)}, oneOf(s.rnd, syscall.ENOSPC, syscall.ENOSPC, syscall.EDQUOT))
}

func (w *room) fillAllDisks(step) *defect { return w.failWrites(w.servers, syscall.ENOSPC) }

func (w *room) failDisk(s step) *defect {
	return w.mayStop(w.failWrites([]string{w.anyServer(s)}, syscall.EIO))
}

// delayWrites returns nil if it would shorten the writes of a disk that hangs.
func (w *room) delayWrites(at []string, syncTime time.Duration) *defect {
	if slices.ContainsFunc(w.defects.list(), func(d *defect) bool { return d.what == "disk hangs" && slices.Contains(at, d.at[0]) }) {
		return nil
	}
	set := func(d time.Duration) {
		for _, name := range at {
			w.cluster.SetSyncTime(name, d)
		}
	}
	return &defect{at: at, aftermath: syncTime, apply: func() { set(syncTime) }, undo: func() { set(0) }}
}

func (w *room) failWrites(at []string, errno syscall.Errno) *defect {
	set := func(errno syscall.Errno) {
		for _, name := range at {
			w.cluster.SetDiskError(name, errno)
		}
	}
	return &defect{at: at, aftermath: time.Second, apply: func() { set(errno) }, undo: func() { set(0) }}
}

// mayStop notes that a defect can end the process of its server. It returns nil if no step may do so at present.
func (w *room) mayStop(d *defect) *defect {
	p := &w.power
	p.mu.Lock()
	defer p.mu.Unlock()
	if d == nil || slices.Contains(d.at, p.forgetful) {
		return nil
	}
	p.frail = append(p.frail, d.at...)
	return d
}
