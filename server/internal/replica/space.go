package replica

import (
	"log/slog"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/storage"
)

// Space is the free space of a data directory: its Level, the Free bytes and Inodes, and how many bytes are Needed
// before a server with a full disk continues.
type Space = storage.Space

// SpaceLevel says whether a data directory has enough free space.
type SpaceLevel = storage.SpaceLevel

// The levels of free space.
const (
	SpaceUnknown = storage.SpaceUnknown // not measured, or not heard of lately
	SpaceOK      = storage.SpaceOK
	SpaceLow     = storage.SpaceLow  // less than Config.WarnFree, or few inodes
	SpaceFull    = storage.SpaceFull // a write has failed: the server stores no entries and does not vote until there is free space
)

const (
	// roomPoll is how often the free space is measured.
	roomPoll = time.Second
	// inodesNeeded covers a file of the log, a snapshot and the small files.
	inodesNeeded = 8
)

// Free returns the bytes that are free for the data folder. The error is that of the file system.
func (r *Replica) Free() (uint64, error) {
	s, err := r.disk.Free()
	return s.Free, err
}

// watchRoom measures the free space, and lets a server with a full disk continue when there is enough.
func (r *Replica) watchRoom() {
	for r.sleep(timing.PollPause(roomPoll)) {
		now := r.measureRoom()
		needed := r.guard.Room.Space().Needed
		if needed == 0 || now.Level != SpaceUnknown && (now.Free < needed || now.Inodes < inodesNeeded) {
			continue
		}
		// After any other error the write itself shows what is wrong.
		if !storage.IsFull(r.disk.Probe(needed)) {
			r.guard.Room.SetNeeded(0)
			r.log.Info("disk has free space again, the server continues", slog.String("dir", r.disk.Name), slog.Uint64("free_mib", now.Free>>20))
		}
	}
}

// measureRoom measures the free space, and warns when it has become low.
func (r *Replica) measureRoom() Space {
	now := r.disk.Measure(r.cfg.WarnFree)
	if before := r.guard.Room.SetMeasured(now); now.Level == SpaceLow && before.Level != SpaceLow {
		r.log.Warn("little space left in the data directory", slog.String("dir", r.disk.Name), slog.Uint64("free_mib", now.Free>>20),
			slog.Uint64("free_inodes", now.Inodes))
	}
	return now
}
