package guard

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// ErrStopped is the error of all parts of a replica that is closed or has failed.
var ErrStopped = errors.New("replica stopped")

// ErrPoisoned is returned by every call after the first fault.
var ErrPoisoned = errors.New("store failed earlier, restart the server")

// HungAfter is the longest that a write takes on a disk that works. A server outlasts a longer one, up to Config.StallLimit,
// since all disks may have paused together. But no other server relies on it meanwhile.
const HungAfter = 10 * time.Second

// Guard watches every call to the stores. The first error and the first call
// that takes too long poison them: a disk that answered a sync with an error
// may falsely report success for the next one, and a leader whose disk hangs would
// remain leader.
type Guard struct {
	limit    time.Duration
	fail     func(error)   // called once, by the first fault
	Running  atomic.Bool   // raft runs: a fault may no longer be reported by Open
	released chan struct{} // closed by Close: parked calls return
	once     sync.Once
	err      atomic.Pointer[error]
	synced   func(time.Duration) // see Config
	Writing  func([]*raft.Log)   // called with entries that this server is about to write as the leader

	// Of a full disk: see waitForRoom.
	log   *slog.Logger
	dir   string
	Room  *Room
	Leads func() bool
}

// Config has the settings of a guard.
type Config struct {
	StallLimit time.Duration       // a call that takes longer poisons the stores; with 0 calls are not timed
	Synced     func(time.Duration) // when set, it is called with the duration of each write to the log
	Dir        string              // for log lines
	Log        *slog.Logger
}

// New returns a guard that calls fail for its first fault while raft runs.
func New(cfg Config, fail func(error)) *Guard {
	return &Guard{
		limit: cfg.StallLimit, fail: fail, released: make(chan struct{}), log: cfg.Log,
		synced: cfg.Synced, Writing: func([]*raft.Log) {}, dir: cfg.Dir, Room: &Room{},
	}
}

// Poisoned returns nil, or ErrPoisoned with the cause.
func (g *Guard) Poisoned() error {
	if p := g.err.Load(); p != nil {
		return *p
	}
	return nil
}

// Poison makes all later calls fail with ErrPoisoned. Only the first cause counts.
func (g *Guard) Poison(cause error) {
	err := fmt.Errorf("%w: %w", ErrPoisoned, cause)
	if g.err.CompareAndSwap(nil, &err) && g.Running.Load() {
		g.fail(fmt.Errorf("disk of this server cannot be trusted any more: %w", cause))
	}
}

// ReleaseParked lets all blocked calls return, when the replica closes.
func (g *Guard) ReleaseParked() { g.once.Do(func() { close(g.released) }) }

// stallTicks is in how many slices a call is timed. A process that was paused
// sees one late slice, not a call that took too long.
const stallTicks = 4

// WatchCall poisons the store unless the returned function is called within the
// limit; the caller does so when op has ended.
func (g *Guard) WatchCall(op string) (done func()) {
	if g.limit <= 0 {
		return func() {}
	}

	var finished atomic.Bool
	var ticks int
	var t *time.Timer

	ready := make(chan struct{})
	t = time.AfterFunc(g.limit/stallTicks, func() {
		<-ready
		if finished.Load() {
			return
		}
		if ticks++; ticks >= stallTicks {
			g.Poison(fmt.Errorf("%s has taken longer than %v", op, g.limit))
			return
		}
		t.Reset(g.limit / stallTicks)
	})

	close(ready)
	return func() {
		finished.Store(true)
		t.Stop()
	}
}

// call runs f, one call to a store, unless the stores are poisoned, and poisons
// them if it fails. op names the call in errors. While the disk is full f is repeated.
func (g *Guard) call(op string, f func() error) error {
	for {
		err := g.CallOnce(op, f)
		if !storage.IsFull(err) || !g.Running.Load() {
			return err
		}
		if g.SetFull(op, 0); !g.waitForRoom() {
			return err
		}
	}
}

// CallOnce runs f under the guard, and does not repeat it when the disk is full.
func (g *Guard) CallOnce(op string, f func() error) error {
	if err := g.Poisoned(); err != nil {
		return err
	}
	done := g.WatchCall(op)
	err := f()
	done()
	if err != nil && !storage.Absent(err) && !storage.IsFull(err) {
		g.Poison(fmt.Errorf("%s: %w", op, err))
	}
	if perr := g.Poisoned(); perr != nil {
		return perr
	}
	return err
}

// parkCaller blocks a caller that would panic on an error until the replica closes,
// and returns true. By then Fatal has been called and all connections are closed,
// so a made-up answer to that caller does no harm. Before raft runs it returns
// false at once: Open reports the error.
func (g *Guard) parkCaller() bool {
	if !g.Running.Load() {
		return false
	}
	<-g.released
	return true
}

// Log is the log store that raft sees.
type Log struct {
	Guard *Guard
	Inner storage.Log
}

var (
	_ raft.LogStore          = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
)

// IsMonotonic implements raft.MonotonicLogStore.
func (s *Log) IsMonotonic() bool { return s.Inner.IsMonotonic() }

// FirstIndex implements raft.LogStore.
func (s *Log) FirstIndex() (i uint64, err error) {
	err = s.Guard.call("reading the first index of the log", func() error { i, err = s.Inner.FirstIndex(); return err })
	return i, err
}

// LastIndex implements raft.LogStore.
func (s *Log) LastIndex() (i uint64, err error) {
	err = s.Guard.call("reading the last index of the log", func() error { i, err = s.Inner.LastIndex(); return err })
	return i, err
}

// GetLog implements raft.LogStore. A damaged command poisons the store: handing
// it out would carry the damage of this disk to the other servers.
func (s *Log) GetLog(index uint64, l *raft.Log) error {
	err := s.Guard.call("reading the log", func() error {
		if err := s.Inner.GetLog(index, l); err != nil {
			return err
		}
		return storage.CheckEntry(l)
	})
	if s.Guard.Poisoned() != nil && s.Guard.parkCaller() {
		*l = raft.Log{Index: index, Type: raft.LogNoop}
		return nil
	}
	return err
}

// StoreLog implements raft.LogStore.
func (s *Log) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. A command that arrives damaged is refused
// without blaming this server's disk.
func (s *Log) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if err := storage.CheckEntry(l); err != nil {
			return fmt.Errorf("not written to the log: %w", err)
		}
	}
	if s.Guard.Running.Load() && s.Guard.Leads() {
		s.Guard.Writing(logs)
	}
	began := time.Now()
	err := s.Guard.call("writing the log", func() error { return s.Inner.StoreLogs(logs) })
	if s.Guard.synced != nil && err == nil {
		s.Guard.synced(time.Since(began))
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (s *Log) DeleteRange(lo, hi uint64) error {
	call := s.Guard.call
	if last, err := s.Inner.LastIndex(); err == nil && hi < last {
		call = s.Guard.CallOnce // compaction can be left for later, and must not stop a server that can still append
	}
	return call("truncating the log", func() error { return s.Inner.DeleteRange(lo, hi) })
}

// Stable is the store of term and vote that raft sees.
type Stable struct {
	Guard *Guard
	Inner raft.StableStore
}

var _ raft.StableStore = (*Stable)(nil)

// Set implements raft.StableStore.
func (s *Stable) Set(key, val []byte) error {
	return s.Guard.call("writing the vote", func() error { return s.Inner.Set(key, val) })
}

// Get implements raft.StableStore.
func (s *Stable) Get(key []byte) (val []byte, err error) {
	err = s.Guard.call("reading the vote", func() error { val, err = s.Inner.Get(key); return err })
	return val, err
}

// SetUint64 implements raft.StableStore.
func (s *Stable) SetUint64(key []byte, val uint64) error {
	// A server that could not take entries must not win an election.
	if string(key) == storage.TermKey {
		s.Guard.waitForRoom()
	}

	err := s.Guard.call("writing the term", func() error { return s.Inner.SetUint64(key, val) })
	if err != nil && string(key) == storage.TermKey && s.Guard.parkCaller() {
		return nil
	}
	return err
}

// GetUint64 implements raft.StableStore.
func (s *Stable) GetUint64(key []byte) (val uint64, err error) {
	err = s.Guard.call("reading the term", func() error { val, err = s.Inner.GetUint64(key); return err })
	return val, err
}
