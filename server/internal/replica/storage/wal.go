package storage

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// WalKeysFile holds the log's own keys, in the folder of the segments.
const WalKeysFile = "keys"

// cutKey holds the index from which on the log is being removed, or 0. Until that is done
// there may be entries behind gaps, which are no damage. If nothing remains of the log it
// keeps its value until the next entry, so that missing files can be told from an empty log.
const cutKey = "gulm/cut"

// WAL is the log in files of a fixed size. Only the newest one is written to. A write
// is synced before the next one begins, and the end of the log is removed in place, so
// neither elections nor a full disk make the folder grow.
type WAL struct {
	raft.StableStore // the log's own keys
	keys             *recordStore
	files            fileSystem
	dir              string
	size             int64 // of a segment

	// writing is held by calls that change the log; mu only while they publish the change.
	writing  sync.Mutex
	mu       sync.RWMutex
	segments []*segment // oldest first, without gaps
	first    uint64     // entries of the oldest segment below it are deleted

	// lost is the newest entry known to be unreadable, with lostFile its file; 0 for none.
	lost     uint64
	lostFile string
	unused   []string // files before a gap
	doubt    string   // what else the log may have lost, or ""
}

var _ FileLog = (*WAL)(nil)

// OpenWAL opens the log in dir, which must exist, or begins an empty one, in segments of
// the given size. Damaged entries are no error: see lost and doubt.
func OpenWAL(dir string, size int64) (*WAL, error) { return openWAL(osFiles{}, dir, size) }

func openWAL(files fileSystem, dir string, size int64) (*WAL, error) {
	keys, err := openRecord(files, filepath.Join(dir, WalKeysFile))
	if err != nil {
		return nil, err
	}

	w := &WAL{StableStore: keys, keys: keys, files: files, dir: dir, size: size}
	if err := w.openSegments(w.unfinishedCut()); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	w.doubt = w.checkEnd()
	return w, nil
}

// checkEnd returns what suggests that the newest entries are lost, or "".
func (w *WAL) checkEnd() string {
	n := len(w.segments)
	if n == 0 {
		if w.keys.number == 0 || w.unfinishedCut() > 0 {
			return ""
		}
		return "the files of the log are missing"
	}

	// A file is made for an entry, in its full size, and has only zeros behind the last one.
	switch s := w.segments[n-1]; {
	case len(s.places) == 0:
		return fmt.Sprintf("the newest file of the log, %s, is empty", s.path)
	case s.filled > s.end || s.size < w.size:
		return fmt.Sprintf("the end of the log, behind entry %d, is damaged or cut off", s.next()-1)
	}
	return ""
}

// unfinishedCut returns the index from which on the log was being removed when the
// process ended, or 0. A damaged record may show an older cut, which must not be repeated.
func (w *WAL) unfinishedCut() uint64 {
	if w.keys.Doubt != "" {
		return 0
	}
	cut, _ := w.keys.GetUint64([]byte(cutKey)) // 0 if it was never set
	return cut
}

// openSegments opens all files of the log, and finishes an interrupted removal of the
// entries from cut on. Where entries are missing in between, the log consists of those
// behind the gap.
func (w *WAL) openSegments(cut uint64) error {
	names, err := w.files.List(w.dir)
	if err != nil {
		return err
	}

	for _, name := range names { // in the order of their names, which is that of the log
		var first uint64
		_, _ = fmt.Sscanf(name, "%d.wal", &first)
		path := filepath.Join(w.dir, name)
		if first == 0 || path != SegmentPath(w.dir, first) {
			continue
		}
		if cut > 0 && first >= cut {
			if err := w.files.Remove(path); err != nil {
				return err
			}
			continue
		}
		if err := w.openSegment(path, first, cut); err != nil {
			return err
		}
	}

	// For a new file of keys, the removals above, and whatever a killed process has renamed or removed.
	if err := w.files.SyncDir(w.dir); err != nil || cut == 0 || len(w.segments) == 0 {
		return err
	}
	if err := w.segments[len(w.segments)-1].clearRest(); err != nil {
		return err
	}
	return w.SetCut(0)
}

// SetCut records the index at which the log is being cut.
func (w *WAL) SetCut(index uint64) error { return w.keys.SetUint64([]byte(cutKey), index) }

// openSegment adds the file at path, whose name says that it begins with the entry first.
func (w *WAL) openSegment(path string, first, cut uint64) error {
	s, err := openSegment(w.files, path, first, cut)
	if err != nil {
		return err
	}

	// What lies before a gap, in this file or before it, is not part of the log.
	n := len(w.segments)
	gapBefore := n > 0 && w.segments[n-1].next() != first
	if gapBefore || s.first != first {
		w.lost, w.lostFile = s.first-1, path
		if s.first == first {
			w.lostFile = w.segments[n-1].path
		}
		for _, old := range w.segments {
			w.unused = append(w.unused, old.path)
		}
		err = closeSegments(w.segments)
		w.segments = nil
	}

	w.segments = append(w.segments, s)
	w.first = w.segments[0].first
	return err
}

func closeSegments(segments []*segment) error {
	var errs []error
	for _, s := range segments {
		errs = append(errs, s.file.Close())
	}
	return errors.Join(errs...)
}

// Close closes all files.
func (w *WAL) Close() error {
	w.writing.Lock()
	defer w.writing.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	err := errors.Join(closeSegments(w.segments), w.keys.Close())
	w.segments = nil
	return err
}

// IsMonotonic implements raft.MonotonicLogStore.
func (w *WAL) IsMonotonic() bool { return true }

// bounds returns the first and the last index, 0 and 0 for an empty log. The caller holds
// a lock.
func (w *WAL) bounds() (first, last uint64) {
	if len(w.segments) == 0 {
		return 0, 0
	}
	next := w.segments[len(w.segments)-1].next()
	if w.first >= next {
		return 0, 0
	}
	return w.first, next - 1
}

// FirstIndex implements raft.LogStore.
func (w *WAL) FirstIndex() (uint64, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	first, _ := w.bounds()
	return first, nil
}

// LastIndex implements raft.LogStore.
func (w *WAL) LastIndex() (uint64, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	_, last := w.bounds()
	return last, nil
}

// GetLog implements raft.LogStore.
func (w *WAL) GetLog(index uint64, l *raft.Log) error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if first, last := w.bounds(); index < first || index > last || index == 0 {
		return raft.ErrLogNotFound
	}
	i := len(w.segments) - 1
	for w.segments[i].first > index {
		i--
	}
	return w.segments[i].read(index, l)
}

// StoreLog implements raft.LogStore.
func (w *WAL) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. The entries must follow the last one, or be the
// first ones. When it fails for lack of room the log is as it was, and the call may be
// repeated.
func (w *WAL) StoreLogs(logs []*raft.Log) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	if len(logs) == 0 {
		return nil
	}

	_, last := w.bounds()
	if err := CheckAppend(last, logs); err != nil {
		return err
	}

	for rest := logs; len(rest) > 0; {
		n, err := w.writeSome(rest)
		if err != nil && len(rest) < len(logs) {
			err = errors.Join(err, w.deleteFrom(logs[0].Index))
		}
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// writeSome appends as many of the entries as the newest segment has room for, and at
// least one. It returns their number when they are durable.
func (w *WAL) writeSome(logs []*raft.Log) (int, error) {
	s, err := w.segmentFor(logs[0])
	if err != nil {
		return 0, err
	}

	var frames []byte
	var places []place
	for i, l := range logs {
		size := FrameSize(len(l.Data))
		if i > 0 && s.end+int64(len(frames))+size > s.size {
			break
		}
		places = append(places, place{uint32(s.end) + uint32(len(frames)), uint32(size)})
		frames = appendFrame(frames, l, i)
	}

	if err := s.write(frames); err != nil {
		return 0, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	s.places, s.end = append(s.places, places...), s.filled
	return len(places), nil
}

// segmentFor returns the segment that the entry l goes to: the newest one, or another one
// behind it if that is full.
func (w *WAL) segmentFor(l *raft.Log) (*segment, error) {
	need := FrameSize(len(l.Data))
	if n := len(w.segments); n > 0 {
		if s := w.segments[n-1]; s.next() == l.Index && s.end+need <= s.size {
			return s, nil
		}
		// A crash has left this one empty. The new segment takes its name, and would later be removed with it.
		if len(w.segments[n-1].places) == 0 {
			if err := w.drop(n-1, n); err != nil {
				return nil, err
			}
		}
	}
	if _, last := w.bounds(); last == 0 {
		if err := errors.Join(w.drop(0, len(w.segments)), w.SetCut(0)); err != nil {
			return nil, err
		}
	}

	s, err := createSegment(w.files, w.dir, l.Index, max(w.size, need))
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.segments) == 0 {
		w.first = l.Index
	}
	w.segments = append(w.segments, s)
	return s, nil
}

// drop removes the segments from i up to but not including k.
func (w *WAL) drop(i, k int) error {
	if i == k {
		return nil
	}

	w.mu.Lock()
	gone := slices.Clone(w.segments[i:k])
	w.segments = slices.Delete(slices.Clone(w.segments), i, k)
	w.mu.Unlock()

	errs := []error{closeSegments(gone)}
	for _, s := range gone {
		errs = append(errs, w.files.Remove(s.path))
	}
	if i == 0 {
		for _, path := range w.unused {
			errs = append(errs, w.files.Remove(path))
		}
		w.unused = nil
	}
	return errors.Join(append(errs, w.files.SyncDir(w.dir))...)
}

// DeleteRange implements raft.LogStore: it removes the beginning of the log, its end or
// all of it. It needs no room.
func (w *WAL) DeleteRange(lo, hi uint64) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	first, last := w.bounds()
	switch {
	case last == 0 || hi < first || lo > last || lo > hi:
		return nil
	case hi >= last && lo <= first:
		return w.deleteFrom(1)
	case hi >= last:
		return w.deleteFrom(lo)
	case lo <= first:
		return w.deleteUpTo(hi)
	}
	return CheckDelete(first, last, lo, hi)
}

// deleteUpTo removes the beginning of the log. What remains of it in the oldest file is
// there again after a restart, which does no harm.
func (w *WAL) deleteUpTo(hi uint64) error {
	w.mu.Lock()
	w.first = hi + 1
	w.mu.Unlock()
	n := 0
	for w.segments[n].next() <= hi+1 {
		n++
	}
	return w.drop(0, n)
}

// deleteFrom removes the end of the log, or with 1 all of it.
func (w *WAL) deleteFrom(lo uint64) error {
	if err := w.SetCut(lo); err != nil {
		return err
	}

	i := len(w.segments)
	for i > 0 && w.segments[i-1].first >= lo {
		i--
	}
	if err := w.drop(i, len(w.segments)); err != nil {
		return err
	}
	if i == 0 {
		return nil
	}

	if s := w.segments[i-1]; s.next() > lo {
		w.mu.Lock()
		at := lo - s.first
		s.end, s.places = int64(s.places[at].at), s.places[:at:at]
		w.mu.Unlock()
		if err := s.clearRest(); err != nil {
			return err
		}
	}
	return w.SetCut(0)
}

// DiskSize returns the bytes that the log takes.
func (w *WAL) DiskSize() (n int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, s := range w.segments {
		n += s.size
	}
	return n
}

// SizeBehind returns the bytes of the entries behind an index.
func (w *WAL) SizeBehind(index uint64) (n int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, s := range w.segments {
		switch {
		case s.first > index:
			n += s.end
		case s.next() > index+1:
			n += s.end - int64(s.places[index+1-s.first].at)
		}
	}
	return n
}

// Surplus returns the entries of the oldest files that have to go for the log to take no
// more than keep bytes, but none behind the entry covered; 0 and 0 if there are none.
func (w *WAL) Surplus(keep int64, covered uint64) (first, last uint64) {
	size := w.DiskSize()
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, s := range w.segments {
		if size <= keep || s.next() > covered+1 {
			break
		}
		size -= s.size
		first, last = w.first, s.next()-1
	}
	return first, last
}

// Damage implements FileLog.
func (w *WAL) Damage() logDamage { return logDamage{w.lost, w.lostFile, w.doubt} }
