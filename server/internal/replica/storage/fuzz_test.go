package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
)

// FuzzBolt writes its input over a part of an intact bolt file: a whole one is too large for a fuzzer. With sealed, the checksums of
// the meta pages are corrected. The input also stands for an envelope and for the name of a snapshot.
func FuzzBolt(f *testing.F) {
	path := filepath.Join(proctest.MemoryDir(f), BoltLogFile)
	intact := intactBolt(f, path)
	for page := range uint8(len(intact) / os.Getpagesize()) {
		f.Add(page, uint16(0), intact[int(page)*os.Getpagesize():][:BoltPageHead+boltMetaLen], true)
	}
	for meta := range uint8(2) { // so many pages that their bytes overflow, and pages of no size
		f.Add(meta, uint16(BoltPageHead+40), binary.NativeEndian.AppendUint64(nil, 1<<60), true)
		f.Add(meta, uint16(BoltPageHead+8), make([]byte, 4), true)
	}
	f.Add(uint8(1), uint16(BoltPageHead), Seal([]byte("command")), false)
	f.Add(uint8(2), uint16(100), []byte("2-17-1700000000000"), false)
	f.Fuzz(func(t *testing.T, page uint8, offset uint16, data []byte, sealed bool) {
		proctest.Bound(t, len(intact)+len(data))
		file := bytes.Clone(intact)
		copy(file[(int(page)*os.Getpagesize()+int(offset))%len(file):], data)
		if sealed {
			sealMeta(file)
			sealMeta(file[os.Getpagesize():])
		}
		checkBoltFile(t, path, file, bytes.Equal(file, intact))

		if command, err := Unseal(data); err == nil && !bytes.Equal(Seal(command), data) {
			t.Errorf("it is no envelope of %q", command)
		}
		if term, index, msec, err := ParseSnapshotName(string(data)); err == nil {
			if a, b, c, err := ParseSnapshotName(fmt.Sprintf("%d-%d-%d", term, index, msec)); err != nil || a != term || b != index || c != msec {
				t.Errorf("the snapshot %d-%d-%d has become %d-%d-%d, %v", term, index, msec, a, b, c, err)
			}
		}
	})
}

// intactBolt returns a file with a branch page, several leaves, and a bucket without a page of its own.
func intactBolt(f *testing.F, path string) []byte {
	store, err := OpenBolt(path)
	if err != nil {
		f.Fatal(err)
	}
	var entries []*raft.Log
	for i := range uint64(8) {
		entries = append(entries, &raft.Log{Index: i + 1, Term: 1, Data: make([]byte, os.Getpagesize()/5)})
	}
	if err := errors.Join(store.Set([]byte("generation"), []byte("disk")), store.StoreLogs(entries), store.Close()); err != nil {
		f.Fatal(err)
	}
	checked, unchecked := CheckBolt(path)
	file, unread := os.ReadFile(path)
	if err := errors.Join(unchecked, unread); err != nil {
		f.Fatal(err)
	}
	return file[:checked.pages*checked.pageSize]
}

func sealMeta(page []byte) {
	const checked = boltMetaLen - 8
	sum := fnv.New64a()
	_, _ = sum.Write(page[BoltPageHead:][:checked]) // never fails
	binary.NativeEndian.PutUint64(page[BoltPageHead+checked:], sum.Sum64())
}

// checkBoltFile requires that the pages of an accepted file are inside it, and its entries in order.
func checkBoltFile(t *testing.T, path string, file []byte, isIntact bool) {
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
	found, err := CheckBolt(path)
	if isIntact && (err != nil || len(found.indexes) != 8) {
		t.Fatalf("the intact file gives %+v, %v", found, err)
	}
	if err != nil {
		return
	}
	if found.pageSize == 0 || found.pages > uint64(len(file))/found.pageSize {
		t.Errorf("%d pages of %d bytes are accepted", found.pages, found.pageSize)
	}
	if !slices.IsSorted(found.indexes) || len(slices.Compact(slices.Clone(found.indexes))) < len(found.indexes) {
		t.Errorf("the entries %d are accepted", found.indexes)
	}
}
