package replica

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Memory holds the stores of one server in memory, for tests. Like a disk it
// outlives the replica that uses it. It also keeps what a real server keeps in
// Config.MarkDir, which survives Crash but not PowerCut.
type Memory struct {
	mu     sync.Mutex
	dead   bool
	inUse  bool
	first  uint64
	last   uint64
	logs   map[uint64]raft.Log
	logKV  map[string][]byte
	stable map[string][]byte
	snaps  map[string]*memSnapshot
	files  map[string][]byte
	mark   []byte            // lost with the power
	member map[string][]byte // files outside the data folder
	watch  func(stored bool, command []byte)
	// noRedial is a fault of the server: see OmitRedial.
	noRedial bool
}

type memSnapshot struct {
	meta raft.SnapshotMeta
	data []byte
}

// memMember is the name of the files outside the data folder.
const memMember = "member"

var errMemoryDead = errors.New("the machine has crashed")

// NewMemory returns empty stores.
func NewMemory() *Memory {
	return &Memory{
		logs:   map[uint64]raft.Log{},
		logKV:  map[string][]byte{},
		stable: map[string][]byte{},
		snaps:  map[string]*memSnapshot{},
		files:  map[string][]byte{},
		member: map[string][]byte{},
	}
}

// Wipe returns the stores of the same machine with an empty data folder, as after a
// reinstallation, or if the folder's disk is not mounted. What the machine keeps
// outside that folder is still there.
func (m *Memory) Wipe() *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	empty := NewMemory()
	empty.member = maps.Clone(m.member)
	empty.watch = m.watch
	return empty
}

// Crash ends these stores as the kill of a process does: every later call fails and
// writes nothing. It returns what they held, for the next Open.
func (m *Memory) Crash() *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dead = true
	c := m.copyLocked()
	c.mark = m.mark
	return c
}

// PowerCut is Crash for the whole machine: the server that starts on the returned
// stores cannot prove that they have forgotten nothing.
func (m *Memory) PowerCut() *Memory {
	c := m.Crash()
	c.mark = nil
	return c
}

// ForgetEnd removes the newest n entries of the log, as a disk does that has reported
// writes as done which it had not made. The stores must not be open.
func (m *Memory) ForgetEnd(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for ; n > 0 && len(m.logs) > 1; n-- {
		delete(m.logs, m.last)
		m.last--
	}
}

// Len returns the number of entries in the log.
func (m *Memory) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.logs)
}

// Copy returns a copy of the stores as they are, as a backup would: without the mark.
func (m *Memory) Copy() *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.copyLocked()
	delete(c.member, memMember+".mark")
	return c
}

func (m *Memory) copyLocked() *Memory {
	return &Memory{
		first:  m.first,
		last:   m.last,
		logs:   maps.Clone(m.logs),
		logKV:  maps.Clone(m.logKV),
		stable: maps.Clone(m.stable),
		snaps:  maps.Clone(m.snaps),
		files:  maps.Clone(m.files),
		member: maps.Clone(m.member),
		watch:  m.watch,

		noRedial: m.noRedial,
	}
}

// Watch calls f for each command before it is stored, and again when it is
// (stored), in the goroutine that stores it: a test may crash the machine just
// there. It must be called before the stores are opened.
func (m *Memory) Watch(f func(stored bool, command []byte)) { m.watch = f }

// Rewrite replaces the commands in the log, as a disk that lies would: their entries keep
// index and term, and their checksums fit. change gets them in the order of the log. Call
// it while the stores are closed.
func (m *Memory) Rewrite(change func(index uint64, command []byte) []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, i := range slices.Sorted(maps.Keys(m.logs)) {
		l := m.logs[i]
		if l.Type != raft.LogCommand {
			continue
		}
		if command, err := unseal(l.Data); err == nil {
			l.Data = seal(change(i, command))
			m.logs[i] = l
		}
	}
}

// Part is a part of the stores that can be older than the others.
type Part int

// The parts of the stores.
const (
	PartLog Part = iota
	PartVote
	PartSnapshots
)

// String returns a name for logs.
func (p Part) String() string { return [...]string{"log", "term and vote", "snapshots"}[p] }

// Revert replaces a part of the stores by that of an older copy, as a disk does that has
// reported writes as done which it had not made. The stores must not be open.
func (m *Memory) Revert(p Part, old *Memory) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch p {
	case PartLog:
		m.first, m.last, m.logs = old.first, old.last, maps.Clone(old.logs)
	case PartVote:
		for _, key := range []string{raftTermKey, raftVoteTermKey, raftVoteKey} {
			delete(m.stable, key)
			if value, known := old.stable[key]; known {
				m.stable[key] = value
			}
		}
	case PartSnapshots:
		m.snaps = maps.Clone(old.snaps)
	}
}

// notifyWatch calls the function given to Watch for each command among logs.
func (m *Memory) notifyWatch(stored bool, logs []*raft.Log) {
	if m.watch == nil {
		return
	}
	for _, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		if command, err := unseal(l.Data); err == nil {
			m.watch(stored, command)
		}
	}
}

// withLock runs f under the lock, unless the stores have crashed.
func (m *Memory) withLock(f func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dead {
		return errMemoryDead
	}
	return f()
}

func (m *Memory) open() (*disk, error) {
	err := m.withLock(func() error {
		if m.inUse {
			return fmt.Errorf("%w: these memory stores are open already", ErrLocked)
		}
		m.inUse = true
		return nil
	})
	if err != nil {
		return nil, err
	}

	return &disk{
		name:   "memory",
		log:    memLog{memKV{m, m.logKV}},
		stable: memKV{m, m.stable},
		snaps:  memSnaps{m},
		names:  memSnaps{m}.names,
		drop:   memSnaps{m}.drop,
		tidy:   func() error { return nil },
		files:  copiedFiles{memFiles{m, m.files}, memKV{m, m.stable}},
		member: &membership{files: memFiles{m, m.member}, name: memMember},
		free:   func() (Space, error) { return Space{Free: math.MaxUint64, Inodes: math.MaxUint64}, nil },
		probe:  func(uint64) error { return nil },
		close: func() error {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.inUse = false
			return nil
		},
	}, nil
}
