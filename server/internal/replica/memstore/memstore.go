package memstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// Stores is what the stores of one server share. Its mutex guards all fields, and the maps of keys and files.
type Stores struct {
	Mu    sync.Mutex
	Dead  bool // every call fails
	First uint64
	Last  uint64
	Logs  map[uint64]raft.Log
	Snaps map[string]*Snapshot
	Mark  []byte // lost with the power
	Watch func(stored bool, command []byte)

	InUse bool // a replica has opened them
	// LogKV and Stable are the keys of the log and of the store of term and vote.
	LogKV, Stable map[string][]byte
	// Files are in the data directory, and Member outside it.
	Files, Member map[string][]byte
}

// MemberFile begins the names in Stores.Member.
const MemberFile = "member"

// New returns empty stores.
func New() *Stores {
	return &Stores{
		Logs: map[uint64]raft.Log{}, Snaps: map[string]*Snapshot{},
		LogKV: map[string][]byte{}, Stable: map[string][]byte{}, Files: map[string][]byte{}, Member: map[string][]byte{},
	}
}

// KV is a stable store.
type KV struct {
	Stores *Stores
	Keys   map[string][]byte
}

// Set implements raft.StableStore.
func (s KV) Set(key, val []byte) error {
	return s.Stores.WithLock(func() error {
		keys := maps.Clone(s.Keys)
		keys[string(key)] = val
		if _, err := storage.EncodeRecord(1, keys); err != nil { // the limit of a record file
			return err
		}
		s.Keys[string(key)] = bytes.Clone(val)
		return nil
	})
}

// Get implements raft.StableStore.
func (s KV) Get(key []byte) (val []byte, err error) {
	err = s.Stores.WithLock(func() error {
		v, ok := s.Keys[string(key)]
		if !ok {
			return storage.ErrNotFound
		}
		val = bytes.Clone(v)
		return nil
	})
	return val, err
}

// SetUint64 implements raft.StableStore.
func (s KV) SetUint64(key []byte, val uint64) error {
	return s.Set(key, fmt.Append(nil, val))
}

// GetUint64 implements raft.StableStore.
func (s KV) GetUint64(key []byte) (val uint64, err error) {
	b, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	_, err = fmt.Sscan(string(b), &val)
	return val, err
}

// Log is a log store with keys of its own.
type Log struct{ KV }

// IsMonotonic implements raft.MonotonicLogStore.
func (Log) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (s Log) FirstIndex() (i uint64, err error) {
	err = s.Stores.WithLock(func() error { i = s.Stores.First; return nil })
	return i, err
}

// LastIndex implements raft.LogStore.
func (s Log) LastIndex() (i uint64, err error) {
	err = s.Stores.WithLock(func() error { i = s.Stores.Last; return nil })
	return i, err
}

// GetLog implements raft.LogStore.
func (s Log) GetLog(index uint64, l *raft.Log) error {
	return s.Stores.WithLock(func() error {
		e, ok := s.Stores.Logs[index]
		if !ok {
			return raft.ErrLogNotFound
		}
		*l = e
		l.Data = bytes.Clone(e.Data)
		return nil
	})
}

// StoreLog implements raft.LogStore.
func (s Log) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s Log) StoreLogs(logs []*raft.Log) error {
	s.Stores.notifyWatch(false, logs)
	err := s.Stores.WithLock(func() error {
		if err := storage.CheckAppend(s.Stores.Last, logs); err != nil {
			return err
		}
		for _, l := range logs {
			s.Stores.Logs[l.Index] = raft.Log{Index: l.Index, Term: l.Term, Type: l.Type, Data: bytes.Clone(l.Data)}
			if s.Stores.First == 0 {
				s.Stores.First = l.Index
			}
			s.Stores.Last = l.Index
		}
		return nil
	})
	if err == nil {
		s.Stores.notifyWatch(true, logs)
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (s Log) DeleteRange(lo, hi uint64) error {
	return s.Stores.WithLock(func() error {
		lo, hi := max(lo, s.Stores.First), min(hi, s.Stores.Last)
		if err := storage.CheckDelete(s.Stores.First, s.Stores.Last, lo, hi); err != nil || lo > hi {
			return err
		}
		for i := lo; i <= hi; i++ {
			delete(s.Stores.Logs, i)
		}
		if len(s.Stores.Logs) == 0 {
			s.Stores.First, s.Stores.Last = 0, 0
			return nil
		}
		if lo <= s.Stores.First {
			s.Stores.First = hi + 1
		}
		if hi >= s.Stores.Last {
			s.Stores.Last = lo - 1
		}
		return nil
	})
}

// Snapshots is a snapshot store.
type Snapshots struct{ Stores *Stores }

// Names lists the finished snapshots.
func (s Snapshots) Names() (names []string, err error) {
	err = s.Stores.WithLock(func() error {
		names = slices.Sorted(maps.Keys(s.Stores.Snaps))
		return nil
	})
	return names, err
}

// Drop removes a finished snapshot.
func (s Snapshots) Drop(name string) error {
	return s.Stores.WithLock(func() error {
		if s.Stores.Snaps[name] == nil {
			return fmt.Errorf("there is no snapshot %s", name)
		}
		delete(s.Stores.Snaps, name)
		return nil
	})
}

// Create implements raft.SnapshotStore.
func (s Snapshots) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if v != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("unsupported snapshot version %d", v)
	}
	return &memSink{m: s.Stores, snap: &Snapshot{meta: raft.SnapshotMeta{
		Version:            v,
		ID:                 fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli()),
		Index:              index,
		Term:               term,
		Configuration:      conf,
		ConfigurationIndex: confIndex,
	}}}, nil
}

// List implements raft.SnapshotStore.
func (s Snapshots) List() (metas []*raft.SnapshotMeta, err error) {
	err = s.Stores.WithLock(func() error {
		for _, snap := range s.Stores.Snaps {
			c := snap.meta
			metas = append(metas, &c)
		}
		return nil
	})
	slices.SortFunc(metas, func(a, b *raft.SnapshotMeta) int { return -compareMeta(a, b) })
	return metas, err
}

func compareMeta(a, b *raft.SnapshotMeta) int {
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index), cmp.Compare(a.ID, b.ID))
}

// Open implements raft.SnapshotStore.
func (s Snapshots) Open(id string) (meta *raft.SnapshotMeta, rc io.ReadCloser, err error) {
	err = s.Stores.WithLock(func() error {
		snap, ok := s.Stores.Snaps[id]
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
	m    *Stores
	snap *Snapshot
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
	return s.m.WithLock(func() error {
		s.snap.meta.Size = int64(len(s.snap.data))
		s.m.Snaps[s.snap.meta.ID] = s.snap
		byAge := slices.SortedFunc(maps.Values(s.m.Snaps), func(a, b *Snapshot) int { return compareMeta(&b.meta, &a.meta) })
		for _, old := range byAge[min(storage.SnapRetain, len(byAge)):] {
			delete(s.m.Snaps, old.meta.ID)
		}
		return nil
	})
}

// Files keeps the small files of one folder.
type Files struct {
	Stores *Stores
	Kept   map[string][]byte
}

// Load implements storage.SmallFiles.
func (f Files) Load(name string) (data []byte, err error) {
	err = f.Stores.WithLock(func() error { data = bytes.Clone(f.Kept[name]); return nil })
	return data, err
}

// Save implements storage.SmallFiles.
func (f Files) Save(name string, data []byte) error {
	return f.Stores.WithLock(func() error { f.Kept[name] = bytes.Clone(data); return nil })
}

// Remove removes a file, which need not exist.
func (f Files) Remove(name string) error {
	return f.Stores.WithLock(func() error { delete(f.Kept, name); return nil })
}

// Mark keeps the mark.
type Mark struct{ Stores *Stores }

// Load implements election.MarkKeeper.
func (k Mark) Load() (mark []byte, err error) {
	err = k.Stores.WithLock(func() error { mark = k.Stores.Mark; return nil })
	return mark, err
}

// Save does nothing on stores that have crashed: their mark has been handed on.
func (k Mark) Save(mark []byte) error {
	_ = k.Stores.WithLock(func() error { k.Stores.Mark = mark; return nil })
	return nil
}

// Close implements election.MarkKeeper.
func (Mark) Close() error { return nil }

// Snapshot is a finished snapshot.
type Snapshot struct {
	meta raft.SnapshotMeta
	data []byte
}

var errMemoryDead = errors.New("the machine has crashed")

// notifyWatch calls the function given to Watch for each command among logs.
func (m *Stores) notifyWatch(stored bool, logs []*raft.Log) {
	if m.Watch == nil {
		return
	}
	for _, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		if command, err := storage.Unseal(l.Data); err == nil {
			m.Watch(stored, command)
		}
	}
}

// WithLock runs f under the lock, unless the stores have crashed.
func (m *Stores) WithLock(f func() error) error {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	if m.Dead {
		return errMemoryDead
	}
	return f()
}
