package replica

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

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

// memRetain is how many snapshots are kept, as on disk.
const memRetain = 2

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
		files:  copiedFiles{memFiles{m, m.files}, memKV{m, m.stable}},
		member: &membership{files: memFiles{m, m.member}, name: memMember},
		free:   func() (uint64, error) { return math.MaxUint64, nil },
		close: func() error {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.inUse = false
			return nil
		},
	}, nil
}

// memKV is a stable store.
type memKV struct {
	m  *Memory
	kv map[string][]byte
}

func (s memKV) Set(key, val []byte) error {
	return s.m.withLock(func() error { s.kv[string(key)] = bytes.Clone(val); return nil })
}

func (s memKV) Get(key []byte) (val []byte, err error) {
	err = s.m.withLock(func() error {
		v, ok := s.kv[string(key)]
		if !ok {
			return errNotFound
		}
		val = bytes.Clone(v)
		return nil
	})
	return val, err
}

func (s memKV) SetUint64(key []byte, val uint64) error {
	return s.Set(key, fmt.Append(nil, val))
}

func (s memKV) GetUint64(key []byte) (val uint64, err error) {
	b, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	_, err = fmt.Sscan(string(b), &val)
	return val, err
}

// memLog is a log store with keys of its own.
type memLog struct{ memKV }

func (memLog) IsMonotonic() bool { return true }

func (s memLog) FirstIndex() (i uint64, err error) {
	err = s.m.withLock(func() error { i = s.m.first; return nil })
	return i, err
}

func (s memLog) LastIndex() (i uint64, err error) {
	err = s.m.withLock(func() error { i = s.m.last; return nil })
	return i, err
}

func (s memLog) GetLog(index uint64, l *raft.Log) error {
	return s.m.withLock(func() error {
		e, ok := s.m.logs[index]
		if !ok {
			return raft.ErrLogNotFound
		}
		*l = e
		l.Data = bytes.Clone(e.Data)
		return nil
	})
}

func (s memLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s memLog) StoreLogs(logs []*raft.Log) error {
	s.m.notifyWatch(false, logs)
	err := s.m.withLock(func() error {
		if err := checkAppend(s.m.last, logs); err != nil {
			return err
		}
		for _, l := range logs {
			s.m.logs[l.Index] = raft.Log{Index: l.Index, Term: l.Term, Type: l.Type, Data: bytes.Clone(l.Data)}
			if s.m.first == 0 {
				s.m.first = l.Index
			}
			s.m.last = l.Index
		}
		return nil
	})
	if err == nil {
		s.m.notifyWatch(true, logs)
	}
	return err
}

func (s memLog) DeleteRange(lo, hi uint64) error {
	return s.m.withLock(func() error {
		lo, hi := max(lo, s.m.first), min(hi, s.m.last)
		if err := checkDelete(s.m.first, s.m.last, lo, hi); err != nil || lo > hi {
			return err
		}
		for i := lo; i <= hi; i++ {
			delete(s.m.logs, i)
		}
		if len(s.m.logs) == 0 {
			s.m.first, s.m.last = 0, 0
			return nil
		}
		if lo <= s.m.first {
			s.m.first = hi + 1
		}
		if hi >= s.m.last {
			s.m.last = lo - 1
		}
		return nil
	})
}

// memSnaps is a snapshot store.
type memSnaps struct{ m *Memory }

func (s memSnaps) names() (names []string, err error) {
	err = s.m.withLock(func() error {
		names = slices.Sorted(maps.Keys(s.m.snaps))
		return nil
	})
	return names, err
}

func (s memSnaps) drop(name string) error {
	return s.m.withLock(func() error { delete(s.m.snaps, name); return nil })
}

func (s memSnaps) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return &memSink{m: s.m, snap: &memSnapshot{meta: raft.SnapshotMeta{
		Version:            v,
		ID:                 fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli()),
		Index:              index,
		Term:               term,
		Configuration:      conf,
		ConfigurationIndex: confIndex,
	}}}, nil
}

func (s memSnaps) List() (metas []*raft.SnapshotMeta, err error) {
	err = s.m.withLock(func() error {
		for _, snap := range s.m.snaps {
			c := snap.meta
			metas = append(metas, &c)
		}
		return nil
	})
	slices.SortFunc(metas, func(a, b *raft.SnapshotMeta) int { return -compareMeta(a, b) })
	return metas, err
}

func compareMeta(a, b *raft.SnapshotMeta) int {
	va, vb := [3]uint64{a.Term, a.Index}, [3]uint64{b.Term, b.Index}
	switch {
	case less(va, vb):
		return -1
	case less(vb, va):
		return 1
	}
	return bytes.Compare([]byte(a.ID), []byte(b.ID))
}

func (s memSnaps) Open(id string) (meta *raft.SnapshotMeta, rc io.ReadCloser, err error) {
	err = s.m.withLock(func() error {
		snap, ok := s.m.snaps[id]
		if !ok {
			return fmt.Errorf("there is no snapshot %s", id)
		}
		c := snap.meta
		meta, rc = &c, io.NopCloser(bytes.NewReader(snap.data))
		return nil
	})
	return meta, rc, err
}

type memSink struct {
	m    *Memory
	snap *memSnapshot
	done bool
}

func (s *memSink) ID() string { return s.snap.meta.ID }

func (s *memSink) Write(p []byte) (int, error) {
	s.snap.data = append(s.snap.data, p...)
	return len(p), nil
}

func (s *memSink) Cancel() error {
	s.done = true
	return nil
}

func (s *memSink) Close() error {
	if s.done {
		return nil
	}
	s.done = true
	return s.m.withLock(func() error {
		s.snap.meta.Size = int64(len(s.snap.data))
		s.m.snaps[s.snap.meta.ID] = s.snap
		byAge := slices.SortedFunc(maps.Values(s.m.snaps), func(a, b *memSnapshot) int { return compareMeta(&b.meta, &a.meta) })
		for _, old := range byAge[min(memRetain, len(byAge)):] {
			delete(s.m.snaps, old.meta.ID)
		}
		return nil
	})
}

// memFiles keeps the small files of one folder.
type memFiles struct {
	m    *Memory
	kept map[string][]byte
}

func (f memFiles) load(name string) (data []byte, err error) {
	err = f.m.withLock(func() error { data = bytes.Clone(f.kept[name]); return nil })
	return data, err
}

func (f memFiles) save(name string, data []byte) error {
	return f.m.withLock(func() error { f.kept[name] = bytes.Clone(data); return nil })
}

func (f memFiles) remove(name string) error {
	return f.m.withLock(func() error { delete(f.kept, name); return nil })
}

// memMark keeps the mark.
type memMark struct{ m *Memory }

func (k memMark) load() (mark []byte, err error) {
	err = k.m.withLock(func() error { mark = k.m.mark; return nil })
	return mark, err
}

// save does nothing on stores that have crashed: their mark has been handed on.
func (k memMark) save(mark []byte) error {
	_ = k.m.withLock(func() error { k.m.mark = mark; return nil })
	return nil
}

func (memMark) close() error { return nil }
