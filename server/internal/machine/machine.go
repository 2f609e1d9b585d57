// Package machine applies the commands of the log to the replicated state, behind a
// lock, and reports each result to an observer.
//
// Replicas are compared here: the machine keeps its digests at the newest log
// indexes, and a Check command with another digest stops this server before it
// answers from a diverged state.
package machine

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// digestsKept is the number of newest indexes whose digest is kept, more than a
// master may have in flight.
const digestsKept = 16384

// Applied is one command with its result.
type Applied struct {
	Index   uint64
	Command state.Command
	Result  state.Result
}

// Machine implements replica.Machine. Use New.
type Machine struct {
	// OnRestore, if not nil, is called with the machine locked after a snapshot
	// has replaced the state: observers have missed the commands that it skips.
	// Set it before the machine is used.
	OnRestore func()
	// Level is what the program knows. Tests of upgrades set a lower one than that of this
	// version, before the machine is used.
	Level uint32

	observe         func(*Applied)
	level           atomic.Uint32 // of the state
	watchdogsPaused atomic.Bool   // of the state

	mu      sync.RWMutex
	state   *state.State
	digests [digestsKept]digestAt
	// started: see StartIndex.
	started uint64

	// newest is kept apart from the state: a command that releases all locks of a node takes long, and each
	// answer to the master's heartbeats has the digest.
	newestMu sync.Mutex
	newest   digestAt
}

type digestAt struct{ index, digest uint64 }

// New returns a machine with an empty state. observe is called with the machine
// locked, in log order, for every command applied; it must not block and must
// not keep the Command.
func New(observe func(*Applied)) *Machine {
	m := &Machine{Level: codec.Newest, observe: observe, state: state.New()}
	m.level.Store(m.state.Level())
	m.noteNewest()
	return m
}

// ClusterLevel returns the level of the state.
func (m *Machine) ClusterLevel() uint32 { return m.level.Load() }

// WatchdogsPaused is state.State.WatchdogsPaused for heartbeats, which must not wait for a busy state.
func (m *Machine) WatchdogsPaused() bool { return m.watchdogsPaused.Load() }

// checkLevel returns an error if the program knows less than the state or the command needs.
func (m *Machine) checkLevel(s *state.State, c state.Command) error {
	if m.Level < codec.Newest && c != nil && codec.Level(c) > m.Level {
		return fmt.Errorf("command %T was written by another version, upgrade this server", c)
	}
	return codec.CheckLevel(m.Level, s.Upgrade())
}

// Apply decodes and applies one command; the result is a state.Result, or a
// replica.Fault for a command that this version does not know and for a digest
// that differs from the master's.
func (m *Machine) Apply(index, _ uint64, command []byte) any {
	stamp, c, err := codec.Decode(command)
	if err != nil {
		return replica.Fault{Err: fmt.Errorf("log entry %d: %w", index, err)}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if check, ok := c.(state.Check); ok {
		if err := m.compareDigest(check); err != nil {
			return replica.Fault{Err: err}
		}
	}
	applied := Applied{Index: index, Command: c, Result: m.state.Apply(index, stamp, c)}
	if err := m.checkLevel(m.state, c); err != nil {
		return replica.Fault{Err: fmt.Errorf("log entry %d: %w", index, err)}
	}
	if begin, ok := c.(state.BeginTerm); ok && begin.Await > 0 {
		m.started = index
	}
	m.level.Store(m.state.Level())
	m.watchdogsPaused.Store(m.state.WatchdogsPaused())
	m.digests[index%digestsKept] = m.noteNewest()
	m.observe(&applied)
	return applied.Result
}

// StartIndex returns a log index that is not before the newest start of the whole cluster. The state does not record that start, so
// it is the index of a restored snapshot if none has followed.
func (m *Machine) StartIndex() uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.started
}

// noteNewest records the state's index and digest, and returns them. The caller holds mu.
func (m *Machine) noteNewest() digestAt {
	m.newestMu.Lock()
	defer m.newestMu.Unlock()
	m.newest = digestAt{m.state.Index(), m.state.Digest()}
	return m.newest
}

// Digest returns the log index of the last command applied and the state's digest there. It does not wait
// for a command that is being applied.
func (m *Machine) Digest() (index, digest uint64) {
	m.newestMu.Lock()
	defer m.newestMu.Unlock()
	return m.newest.index, m.newest.digest
}

// DigestAt returns the digest that the state had at a log index, and false if it is not
// kept: it is too old, or older than a restored snapshot.
func (m *Machine) DigestAt(index uint64) (digest uint64, ok bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if index == m.state.Index() {
		return m.state.Digest(), true
	}
	kept := m.digests[index%digestsKept]
	return kept.digest, kept.index == index && index != 0
}

// compareDigest returns an error if this server's digest differs from the master's.
// An index whose digest is not kept, or older than a restored snapshot, passes.
func (m *Machine) compareDigest(check state.Check) error {
	kept := m.digests[check.Index%digestsKept]
	if check.Index == 0 || kept.index != check.Index || kept.digest == check.Digest {
		return nil
	}
	return fmt.Errorf("this server has diverged: its digest at log index %d is %016x, the master's was %016x; "+
		"start it with an empty data directory and admit it with \"gulm_tool server replace NAME\"", check.Index, kept.digest, check.Digest)
}

// Snapshot returns an image of the state as it is now; cheap.
func (m *Machine) Snapshot() (replica.Image, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &image{m.state.Clone()}, nil
}

type image struct{ state *state.State }

// Persist writes the snapshot.
func (i *image) Persist(w io.Writer) error { return codec.WriteSnapshot(w, i.state) }

// Release frees the state.
func (i *image) Release() { i.state = nil }

// Restore replaces the state by a snapshot; on an error it stays as it was.
func (m *Machine) Restore(r io.Reader) error {
	s, err := codec.ReadSnapshot(r)
	if err == nil {
		err = m.checkLevel(s, nil)
	}
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state, m.started = s, s.Index()
	m.level.Store(s.Level())
	m.watchdogsPaused.Store(s.WatchdogsPaused())
	m.digests = [digestsKept]digestAt{}
	m.noteNewest()
	if m.OnRestore != nil {
		m.OnRestore()
	}
	return nil
}

// View calls f with the state while nothing is applied. f must be short, must
// not change the state and must not keep anything of it.
func (m *Machine) View(f func(*state.State)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	f(m.state)
}

// EventsAfter returns the events that the state keeps after a log index, for reading only. They do
// not change while commands are applied.
func (m *Machine) EventsAfter(index uint64) []state.Event {
	m.mu.RLock()
	defer m.mu.RUnlock()
	events := m.state.Events()
	first, _ := slices.BinarySearchFunc(events, index+1, func(e state.Event, index uint64) int { return cmp.Compare(e.Index, index) })
	return events[first:]
}

// Clone returns a copy of the state, for readers that take long.
func (m *Machine) Clone() *state.State { return m.ViewAndClone(func(*state.State) {}) }

// ViewAndClone is View and Clone of the same state, for readers that need its indexes: a copy has none.
func (m *Machine) ViewAndClone(f func(*state.State)) *state.State {
	m.mu.Lock() // cloning marks pages as shared
	defer m.mu.Unlock()
	f(m.state)
	return m.state.Clone()
}
