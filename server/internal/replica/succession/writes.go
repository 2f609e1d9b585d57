package succession

import (
	"sync/atomic"
	"time"

	"lock_gulmd/proto/timing"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/storage"
)

// WritePoll is how long a heartbeat waits for raft before a write in progress is taken for the reason.
const WritePoll = 20 * time.Millisecond

// WriteTimer times the writes of raft's main goroutine, which does nothing else meanwhile. Each cause of a delay counts: the
// disk, a truncation or a snapshot that competes with it, or the wait for free space.
type WriteTimer struct {
	// Began is when the write in progress began, nil if there is none.
	Began atomic.Pointer[time.Time]
	// Last is how long the last finished write took.
	Last atomic.Int64
	// Finished counts the writes that have ended.
	Finished atomic.Uint64
	// OfTerm: the write in progress stores a newer term.
	OfTerm atomic.Bool
	// StoringTerm keeps a probe of the disk from writing an older term after raft's.
	StoringTerm timing.Turnstile
}

// Time makes a write and returns its error. Calls must not overlap.
func (w *WriteTimer) Time(write func() error) error {
	began := time.Now()
	w.Began.Store(&began)
	err := write()
	w.Last.Store(int64(time.Since(began)))
	w.Finished.Add(1)
	w.Began.Store(nil)
	return err
}

// Duration returns how long the last write took, or the one in progress if that is longer already.
func (w *WriteTimer) Duration() time.Duration {
	took := time.Duration(w.Last.Load())
	if began := w.Began.Load(); began != nil {
		return max(took, time.Since(*began))
	}
	return took
}

// IsPending reports whether a write is in progress that began less than limit ago.
func (w *WriteTimer) IsPending(limit time.Duration) bool {
	began := w.Began.Load()
	return began != nil && time.Since(*began) < limit
}

// IsStalled reports whether a write has been in progress for limit or longer.
func (w *WriteTimer) IsStalled(limit time.Duration) bool {
	began := w.Began.Load()
	return began != nil && time.Since(*began) >= limit
}

// TimedLog is a log store whose writes are timed.
type TimedLog struct {
	*election.MarkedLog
	Writes *WriteTimer
	// Full is called when entries were not stored for lack of space, before raft learns that.
	Full func()
}

// StoreLog implements raft.LogStore.
func (s TimedLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s TimedLog) StoreLogs(logs []*raft.Log) error {
	err := s.Writes.Time(func() error { return s.MarkedLog.StoreLogs(logs) })
	if storage.IsFull(err) {
		s.Full()
	}
	return err
}

// DeleteRange implements raft.LogStore. Another goroutine removes the beginning of the log, which matters only when an append
// waits for it.
func (s TimedLog) DeleteRange(lo, hi uint64) error {
	if hi < s.Standing.End().Index {
		return s.MarkedLog.DeleteRange(lo, hi)
	}
	return s.Writes.Time(func() error { return s.MarkedLog.DeleteRange(lo, hi) })
}

// TimedStable is a store of term and vote whose writes are timed.
type TimedStable struct {
	raft.StableStore
	Writes *WriteTimer
	Pace   *election.Pace
}

func (s TimedStable) time(write func() error) error {
	err := s.Writes.Time(write)
	s.Pace.NoteVoteWrite(time.Duration(s.Writes.Last.Load()))
	return err
}

// Set implements raft.StableStore.
func (s TimedStable) Set(key, val []byte) error {
	return s.time(func() error { return s.StableStore.Set(key, val) })
}

// SetUint64 implements raft.StableStore.
func (s TimedStable) SetUint64(key []byte, val uint64) error {
	s.Writes.OfTerm.Store(string(key) == storage.TermKey)
	defer s.Writes.OfTerm.Store(false)
	return s.time(func() error {
		s.Writes.StoringTerm.Lock()
		defer s.Writes.StoringTerm.Unlock()
		return s.StableStore.SetUint64(key, val)
	})
}
