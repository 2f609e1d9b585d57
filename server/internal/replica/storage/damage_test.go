//go:build e2e

package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"lock_gulmd/server/internal/replica/replicatest"
)

// twoSegments returns a log with entries 1 to 5 in one file and 6 to 8 in the next, each of a write of its own.
func twoSegments(t *testing.T) (*WAL, *crashFS) {
	files := newCrashFS()
	w, err := openWAL(files, crashDir, smallSegment)
	must(t, err)
	for _, l := range appendStep(1, 8, 1, 700).add {
		must(t, w.StoreLog(l))
	}
	return w, files
}

func (c *crashFS) spoil(path string, change func([]byte) []byte) {
	c.files[c.names.now[path]].change(bytes.Clone, change)
}

func TestWAL_LostEndIsADoubt(t *testing.T) {
	frame := FrameSize(700)
	for what, test := range map[string]struct {
		spoil func([]byte) []byte
		last  uint64
	}{
		"nothing":             {bytes.Clone, 8},
		"zeroed":              {func(b []byte) []byte { clear(b); return b }, 5},
		"cut between entries": {func(b []byte) []byte { return b[:2*frame] }, 7},
		"a misdirected write": {func(b []byte) []byte { copy(b[2*frame:], b[:frame]); return b }, 7},
		"all files gone":      {nil, 0},
	} {
		_, files := twoSegments(t)
		if test.spoil == nil {
			must(t, errors.Join(files.Remove(SegmentPath(crashDir, 1)), files.Remove(SegmentPath(crashDir, 6))))
		} else {
			files.spoil(SegmentPath(crashDir, 6), test.spoil)
		}
		w, err := openWAL(files, crashDir, smallSegment)
		must(t, err)
		if _, last := w.bounds(); last != test.last || (w.doubt == "") != (last == 8) {
			t.Errorf("%s: the log ends at %d, doubt %q", what, last, w.doubt)
		}
	}
}

func TestWAL_DamageAfterTheStartIsFound(t *testing.T) {
	w, files := twoSegments(t)
	files.spoil(SegmentPath(crashDir, 6), func(b []byte) []byte {
		copy(b[FrameSize(700):], b[:FrameSize(700)])
		b[FrameHead]++
		return b
	})
	for index, intact := range map[uint64]bool{6: false, 7: false, 8: true} {
		if err := w.GetLog(index, new(raft.Log)); (err == nil) != intact {
			t.Errorf("entry %d: %v", index, err)
		}
	}
}

func TestWAL_DamagedKeysRepeatNoCut(t *testing.T) {
	w, files := twoSegments(t)
	must(t, errors.Join(w.DeleteRange(7, 8), appendStep(7, 9, 2, 700).apply(w)))
	newest := w.keys.firstSlot(w.keys.number) * RecordSlot
	files.spoil(filepath.Join(crashDir, WalKeysFile), func(b []byte) []byte { clear(b[newest:][:2*RecordSlot]); return b })
	w, err := openWAL(files, crashDir, smallSegment)
	must(t, err)
	if _, last := w.bounds(); last != 9 {
		t.Errorf("the log ends at %d, want 9", last)
	}
}

func TestRecord_ChangedValueIsRejected(t *testing.T) {
	slot, err := EncodeRecord(1, map[string][]byte{"k": {0, 0, 0}})
	must(t, err)
	_, _, err = decodeRecord(slot)
	must(t, err)
	if _, keys, err := decodeRecord(bytes.Replace(slot, []byte("AAAA"), []byte("AAAB"), 1)); err == nil {
		t.Errorf("read %v", keys)
	}
}

func TestSurplus_EndsAtTheSnapshot(t *testing.T) {
	w, _ := twoSegments(t)
	b, err := openTestBolt(filepath.Join(replicatest.MemoryDir(t), BoltLogFile))
	must(t, err)
	must(t, b.StoreLogs(appendStep(1, 8, 1, 700).add))
	for _, log := range []FileLog{w, b} {
		if first, last := log.Surplus(0, 5); first != 1 || last != 5 {
			t.Errorf("%T: entries %d to %d may go, want 1 to 5", log, first, last)
		}
		must(t, log.Close())
	}
}

func TestBolt_EntryUnderAnotherKeyIsLost(t *testing.T) {
	path := filepath.Join(replicatest.MemoryDir(t), BoltLogFile)
	b, err := openTestBolt(path)
	must(t, err)
	must(t, errors.Join(b.StoreLogs(replicatest.Entries(1, 3, 1)), b.Close()))
	db, err := bbolt.Open(path, 0o600, nil)
	must(t, err)
	must(t, errors.Join(db.Update(func(tx *bbolt.Tx) error {
		entries := tx.Bucket([]byte(BoltEntries))
		return entries.Put([]byte{7: 2}, entries.Get([]byte{7: 1}))
	}), db.Close()))
	b, err = openTestBolt(path)
	must(t, err)
	if lost := b.Damage().Lost; lost != 2 {
		t.Errorf("entry %d is lost, want 2", lost)
	}
	must(t, errors.Join(b.GetLog(3, new(raft.Log)), b.Close()))
}

func TestWAL_DamageBeforeALaterWriteIsALoss(t *testing.T) {
	_, files := twoSegments(t)
	files.spoil(SegmentPath(crashDir, 6), func(b []byte) []byte { b[FrameSize(700)+FrameHead]++; return b })
	w, err := openWAL(files, crashDir, smallSegment)
	must(t, err)
	if _, last := w.bounds(); w.lost != 7 || last != 8 {
		t.Errorf("entry %d is lost, and the log ends at %d", w.lost, last)
	}
}

func TestBolt_MisplacedKeyIsFound(t *testing.T) {
	for _, offset := range []uint32{boltElement, boltElement + 1} {
		page := make([]byte, 64)
		binary.NativeEndian.PutUint16(page[8:], boltLeafPage)
		binary.NativeEndian.PutUint16(page[10:], 1)
		binary.NativeEndian.PutUint32(page[BoltPageHead+4:], offset)
		binary.NativeEndian.PutUint32(page[BoltPageHead+8:], 8)
		if _, err := boltItems(page); (err == nil) != (offset == boltElement) {
			t.Errorf("offset %d: %v", offset, err)
		}
	}
}
