package replica

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// memKV is a stable store.
type memKV struct {
	m  *Memory
	kv map[string][]byte
}

func (s memKV) Set(key, val []byte) error {
	return s.m.withLock(func() error {
		keys := maps.Clone(s.kv)
		keys[string(key)] = val
		if _, err := encodeRecord(1, keys); err != nil { // the limit of a record file
			return err
		}
		s.kv[string(key)] = bytes.Clone(val)
		return nil
	})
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
	return s.m.withLock(func() error {
		if s.m.snaps[name] == nil {
			return fmt.Errorf("there is no snapshot %s", name)
		}
		delete(s.m.snaps, name)
		return nil
	})
}

func (s memSnaps) Create(v raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if v != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("unsupported snapshot version %d", v)
	}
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
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index), cmp.Compare(a.ID, b.ID))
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
		for _, old := range byAge[min(snapRetain, len(byAge)):] {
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
