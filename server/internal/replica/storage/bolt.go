package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

const (
	// boltOpenLimit is how long bbolt waits for its lock on the file.
	boltOpenLimit = 5 * time.Second
	// boltEntryHead is about what an entry takes in a page besides its data: element, key and the encoded fields.
	boltEntryHead = 100
)

// BoltLog is raft-boltdb with the rules of logStore. By itself that store accepts gaps, and raft then keeps old
// entries, perhaps never committed, in front of a snapshot that it has installed. It has no checksums either.
type BoltLog struct {
	raft.StableStore // the log's own keys
	store            *raftboltdb.BoltStore
	found            logDamage

	// writing is held by calls that change the log; mu only while they publish the change.
	writing sync.Mutex
	mu      sync.RWMutex
	// first is the index of the first entry. The file may have others, up to found.lost, which are not part of the log.
	first uint64
	// offsets has one element for each entry and one more. Entry first+i takes offsets[i+1]-offsets[i] bytes of the file.
	offsets []int64
}

var _ FileLog = (*BoltLog)(nil)

// OpenBolt opens a bolt file without checking it.
func OpenBolt(path string) (*raftboltdb.BoltStore, error) {
	return raftboltdb.New(raftboltdb.Options{
		Path: path,
		// The list of free pages is rebuilt when the file is opened.
		BoltOptions: &bbolt.Options{Timeout: boltOpenLimit, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
	})
}

// OpenBoltLog opens the log at path, in which checkBolt has found f, or begins an empty one. Damaged entries are no error:
// the log consists of those behind the last damage or gap. Release 0.1.0 leaves a gap when it installs a snapshot.
func OpenBoltLog(path string, f *boltFile) (*BoltLog, error) {
	store, err := OpenBolt(path)
	if err != nil {
		return nil, boltError(err)
	}
	b := &BoltLog{StableStore: store, store: store, found: logDamage{LostFile: path, Doubt: f.doubt}, offsets: []int64{0}}
	for i, index := range f.indexes {
		if i > 0 && index != f.indexes[i-1]+1 {
			b.found.Lost, b.offsets = index-1, b.offsets[:1]
		}
		var l raft.Log
		if err := b.read(index, &l); err != nil {
			b.found.Lost, b.offsets = max(index, 1), b.offsets[:1]
			continue
		}
		b.add(&l)
	}
	return b, nil
}

// Close closes the file.
func (b *BoltLog) Close() error { return b.store.Close() }

// Damage implements FileLog.
func (b *BoltLog) Damage() logDamage { return b.found }

// boltError makes sure that isFull is true for exactly those errors of bbolt after which a write may be repeated. That of
// a sync, which is a bare errno, is none of them: see syncFile. That of extending the file is one, but has lost its cause.
func boltError(err error) error {
	var path *fs.PathError
	switch {
	case IsFull(err) && !errors.As(err, &path):
		return fmt.Errorf("syncing %s: %s", BoltLogFile, err.Error())
	case SaysFull(err) && strings.HasPrefix(err.Error(), "file resize error"):
		return fmt.Errorf("%w: %w", syscall.ENOSPC, err)
	}
	return err
}

// boltStamp returns the checksum of an entry as a time in the 2^32 seconds before 1970. It is stored as AppendedAt, which
// raft needs only for its metrics: release 0.1.0 can read such a file, whereas it would send Extensions on to other servers.
func boltStamp(l *raft.Log) time.Time {
	head := binary.BigEndian.AppendUint64(nil, l.Index)
	head = append(binary.BigEndian.AppendUint64(head, l.Term), byte(l.Type))
	return time.Unix(-1-int64(crc32.Update(crc32.Checksum(head, Castagnoli), Castagnoli, l.Data)), 0).UTC()
}

// read returns an entry of the file. One that release 0.1.0 has written has a true time, or none, and no checksum.
func (b *BoltLog) read(index uint64, l *raft.Log) error {
	*l = raft.Log{}
	err := b.store.GetLog(index, l)
	seconds := l.AppendedAt.Unix()
	stamped := seconds < 0 && seconds >= -1<<32
	if err != nil || index == 0 || l.Index != index || len(l.Extensions) > 0 || stamped && !l.AppendedAt.Equal(boltStamp(l)) {
		return fmt.Errorf("entry %d in %s is damaged", index, b.found.LostFile)
	}
	l.AppendedAt = time.Time{}
	return nil
}

// boltSize returns about how many bytes of the file an entry with n bytes of data takes. Appending leaves pages half
// full, with at least two entries each.
func boltSize(n int) int64 {
	page, size := int64(os.Getpagesize()), int64(n+boltEntryHead)
	each := max(2, page/2/size)
	return (each*size + page - 1) / page * page / each
}

// add notes an entry behind the last one. The caller holds both locks.
func (b *BoltLog) add(l *raft.Log) {
	if len(b.offsets) == 1 {
		b.first = l.Index
	}
	b.offsets = append(b.offsets, b.offsets[len(b.offsets)-1]+boltSize(len(l.Data)))
}

// bounds returns the first and the last index, 0 and 0 for an empty log. The caller holds a lock.
func (b *BoltLog) bounds() (first, last uint64) {
	if len(b.offsets) == 1 {
		return 0, 0
	}
	return b.first, b.first + uint64(len(b.offsets)) - 2
}

// IsMonotonic implements raft.MonotonicLogStore.
func (*BoltLog) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (b *BoltLog) FirstIndex() (uint64, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	first, _ := b.bounds()
	return first, nil
}

// LastIndex implements raft.LogStore.
func (b *BoltLog) LastIndex() (uint64, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	_, last := b.bounds()
	return last, nil
}

// GetLog implements raft.LogStore.
func (b *BoltLog) GetLog(index uint64, l *raft.Log) error {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if first, last := b.bounds(); index < first || index > last || index == 0 {
		return raft.ErrLogNotFound
	}
	return b.read(index, l)
}

// StoreLog implements raft.LogStore.
func (b *BoltLog) StoreLog(l *raft.Log) error { return b.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. When it fails for lack of space the log is as it was, and the call may be repeated.
func (b *BoltLog) StoreLogs(logs []*raft.Log) error {
	b.writing.Lock()
	defer b.writing.Unlock()
	_, last := b.bounds()
	if err := CheckAppend(last, logs); err != nil {
		return err
	}

	stamped := make([]*raft.Log, len(logs)) // raft shares its own between goroutines
	for i, l := range logs {
		stamped[i] = &raft.Log{Index: l.Index, Term: l.Term, Type: l.Type, Data: l.Data, AppendedAt: boltStamp(l)}
	}
	if err := b.store.StoreLogs(stamped); err != nil {
		return boltError(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range logs {
		b.add(l)
	}
	return nil
}

// DeleteRange implements raft.LogStore. It needs free pages, and may be repeated if it fails for lack of space.
func (b *BoltLog) DeleteRange(lo, hi uint64) error {
	b.writing.Lock()
	defer b.writing.Unlock()
	first, last := b.bounds()
	if err := CheckDelete(first, last, lo, hi); err != nil || last == 0 || hi < first || lo > last || lo > hi {
		return err
	}

	// Readers must not look for entries that are gone from the file.
	before := b.offsets
	if lo <= first {
		gone := min(hi, last) + 1 - first
		b.setRange(first+gone, before[gone:])
		lo = 0
	} else {
		b.setRange(first, slices.Clip(before[:lo+1-first]))
	}
	err := b.store.DeleteRange(lo, hi)
	if err != nil {
		b.setRange(first, before)
	}
	return boltError(err)
}

func (b *BoltLog) setRange(first uint64, offsets []int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.first, b.offsets = first, offsets
}

// DropLost removes what the file has in front of the log. A verified snapshot must cover that. On a full disk it stays
// until the next compaction.
func (b *BoltLog) DropLost() error {
	if b.found.Lost == 0 {
		return nil
	}
	if err := boltError(b.store.DeleteRange(0, b.found.Lost)); !IsFull(err) {
		return err
	}
	return nil
}

// DiskSize returns the bytes of the file that the log takes. The file does not shrink, but its free pages are used again.
func (b *BoltLog) DiskSize() int64 { return b.SizeBehind(0) }

// SizeBehind implements FileLog.
func (b *BoltLog) SizeBehind(index uint64) int64 {
	b.mu.RLock()
	defer b.mu.RUnlock()
	n := uint64(len(b.offsets) - 1)
	return b.offsets[n] - b.offsets[min(n, max(index+1, b.first)-b.first)]
}

// Surplus implements FileLog.
func (b *BoltLog) Surplus(keep int64, covered uint64) (first, last uint64) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	gone, _ := slices.BinarySearch(b.offsets, b.offsets[len(b.offsets)-1]-keep)
	if gone == 0 || covered < b.first {
		return 0, 0
	}
	return b.first, min(b.first+uint64(gone)-1, covered)
}
