package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// logStore is what all log stores offer: the entries, and a few keys of their
// own, which bind the folder to the server's identity. The entries have no gaps (checkAppend, checkDelete), so raft
// takes the same paths with each store. TestContract_Log holds them to it.
type logStore interface {
	raft.LogStore
	raft.MonotonicLogStore
	raft.StableStore
}

// checkAppend returns an error unless entries can follow a log that ends at last. An empty log, whose last is 0, may
// begin anywhere.
func checkAppend(last uint64, logs []*raft.Log) error {
	for _, l := range logs {
		if l.Index == 0 || last > 0 && l.Index != last+1 || len(l.Extensions) > 0 {
			return fmt.Errorf("entry %d with %d bytes of extensions cannot follow entry %d", l.Index, len(l.Extensions), last)
		}
		last = l.Index
	}
	return nil
}

// checkDelete returns an error if the removal of the entries lo to hi would leave a gap.
func checkDelete(first, last, lo, hi uint64) error {
	if first < lo && lo <= hi && hi < last {
		return fmt.Errorf("entries %d to %d are in the middle of the log (%d to %d)", lo, hi, first, last)
	}
	return nil
}

// guard watches every call to the stores. The first error and the first call
// that takes too long poison them: a disk that answered a sync with an error
// may falsely report success for the next one, and a leader whose disk hangs would
// remain leader.
type guard struct {
	limit    time.Duration
	noPoison bool
	fail     func(error)   // called once, by the first fault
	running  atomic.Bool   // raft runs: a fault may no longer be reported by Open
	released chan struct{} // closed by Close: parked calls return
	once     sync.Once
	err      atomic.Pointer[error]
	synced   func(time.Duration) // see Config
	writing  func([]*raft.Log)   // called with entries that this server is about to write as the leader

	// Of a full disk: see waitForRoom.
	log   *slog.Logger
	dir   string
	room  *room
	leads func() bool
}

func newGuard(cfg Config, fail func(error)) *guard {
	g := &guard{
		limit: cfg.StoreStallLimit, noPoison: cfg.hooks.noPoison, fail: fail, released: make(chan struct{}), log: cfg.Log,
		synced: cfg.Synced, writing: func([]*raft.Log) {}, dir: cfg.Dir, room: &room{},
	}
	if cfg.hooks.noStallWatch {
		g.limit = 0
	}
	return g
}

// poisoned returns nil, or ErrPoisoned with the cause.
func (g *guard) poisoned() error {
	if p := g.err.Load(); p != nil {
		return *p
	}
	return nil
}

func (g *guard) poison(cause error) {
	if g.noPoison {
		return
	}
	err := fmt.Errorf("%w: %w", ErrPoisoned, cause)
	if g.err.CompareAndSwap(nil, &err) && g.running.Load() {
		g.fail(fmt.Errorf("disk of this server cannot be trusted any more: %w", cause))
	}
}

func (g *guard) releaseParked() { g.once.Do(func() { close(g.released) }) }

// stallTicks is in how many slices a call is timed. A process that was paused
// sees one late slice, not a call that took too long.
const stallTicks = 4

// watchCall poisons the store unless the returned function is called within the
// limit; the caller does so when op has ended.
func (g *guard) watchCall(op string) (done func()) {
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
			g.poison(fmt.Errorf("%s has taken longer than %v", op, g.limit))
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
func (g *guard) call(op string, f func() error) error {
	for {
		err := g.callOnce(op, f)
		if !isFull(err) || !g.running.Load() {
			return err
		}
		if g.setFull(op, 0); !g.waitForRoom() {
			return err
		}
	}
}

func (g *guard) callOnce(op string, f func() error) error {
	if err := g.poisoned(); err != nil {
		return err
	}
	done := g.watchCall(op)
	err := f()
	done()
	if err != nil && !absent(err) && !isFull(err) {
		g.poison(fmt.Errorf("%s: %w", op, err))
	}
	if perr := g.poisoned(); perr != nil {
		return perr
	}
	return err
}

// absent reports whether err only says that a key or an entry is not there.
func absent(err error) bool {
	return errors.Is(err, raft.ErrLogNotFound) || err.Error() == errNotFound.Error()
}

// parkCaller blocks a caller that would panic on an error until the replica closes,
// and returns true. By then Fatal has been called and all connections are closed,
// so a made-up answer to that caller does no harm. Before raft runs it returns
// false at once: Open reports the error.
func (g *guard) parkCaller() bool {
	if !g.running.Load() {
		return false
	}
	<-g.released
	return true
}

// guardedLog is the log store that raft sees.
type guardedLog struct {
	g     *guard
	inner logStore
	noCRC bool
}

var (
	_ raft.LogStore          = (*guardedLog)(nil)
	_ raft.MonotonicLogStore = (*guardedLog)(nil)
)

// IsMonotonic implements raft.MonotonicLogStore.
func (s *guardedLog) IsMonotonic() bool { return s.inner.IsMonotonic() }

// FirstIndex implements raft.LogStore.
func (s *guardedLog) FirstIndex() (i uint64, err error) {
	err = s.g.call("reading the first index of the log", func() error { i, err = s.inner.FirstIndex(); return err })
	return i, err
}

// LastIndex implements raft.LogStore.
func (s *guardedLog) LastIndex() (i uint64, err error) {
	err = s.g.call("reading the last index of the log", func() error { i, err = s.inner.LastIndex(); return err })
	return i, err
}

// GetLog implements raft.LogStore. A damaged command poisons the store: handing
// it out would carry the damage of this disk to the other servers.
func (s *guardedLog) GetLog(index uint64, l *raft.Log) error {
	err := s.g.call("reading the log", func() error {
		if err := s.inner.GetLog(index, l); err != nil {
			return err
		}
		if s.noCRC {
			return nil
		}
		return checkEntry(l)
	})
	if s.g.poisoned() != nil && s.g.parkCaller() {
		*l = raft.Log{Index: index, Type: raft.LogNoop}
		return nil
	}
	return err
}

// StoreLog implements raft.LogStore.
func (s *guardedLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. A command that arrives damaged is refused
// without blaming this server's disk.
func (s *guardedLog) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if err := checkEntry(l); err != nil && !s.noCRC {
			return fmt.Errorf("not written to the log: %w", err)
		}
	}
	if s.g.running.Load() && s.g.leads() {
		s.g.writing(logs)
	}
	began := time.Now()
	err := s.g.call("writing the log", func() error { return s.inner.StoreLogs(logs) })
	if s.g.synced != nil && err == nil {
		s.g.synced(time.Since(began))
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (s *guardedLog) DeleteRange(lo, hi uint64) error {
	call := s.g.call
	if last, err := s.inner.LastIndex(); err == nil && hi < last {
		call = s.g.callOnce // compaction can be left for later, and must not stop a server that can still append
	}
	return call("truncating the log", func() error { return s.inner.DeleteRange(lo, hi) })
}

// guardedStable is the store of term and vote that raft sees.
type guardedStable struct {
	g     *guard
	inner raft.StableStore
}

var _ raft.StableStore = (*guardedStable)(nil)

// raftTermKey is the key under which raft keeps its term; it panics when that
// cannot be written.
const raftTermKey = "CurrentTerm"

// Set implements raft.StableStore.
func (s *guardedStable) Set(key, val []byte) error {
	return s.g.call("writing the vote", func() error { return s.inner.Set(key, val) })
}

// Get implements raft.StableStore.
func (s *guardedStable) Get(key []byte) (val []byte, err error) {
	err = s.g.call("reading the vote", func() error { val, err = s.inner.Get(key); return err })
	return val, err
}

// SetUint64 implements raft.StableStore.
func (s *guardedStable) SetUint64(key []byte, val uint64) error {
	// A server that could not take entries must not win an election.
	if string(key) == raftTermKey {
		s.g.waitForRoom()
	}

	err := s.g.call("writing the term", func() error { return s.inner.SetUint64(key, val) })
	if err != nil && string(key) == raftTermKey && s.g.parkCaller() {
		return nil
	}
	return err
}

// GetUint64 implements raft.StableStore.
func (s *guardedStable) GetUint64(key []byte) (val uint64, err error) {
	err = s.g.call("reading the term", func() error { val, err = s.inner.GetUint64(key); return err })
	return val, err
}
