//go:build e2e

package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/replicatest"
)

func openTestBolt(path string) (*BoltLog, error) {
	f, err := CheckBolt(path)
	if err != nil {
		return nil, err
	}
	return OpenBoltLog(path, f)
}

// No flipped bit ends the process, changes an entry or shortens the log unnoticed.
func TestBolt_FlippedBitIsFound(t *testing.T) {
	path := filepath.Join(replicatest.MemoryDir(t), BoltLogFile)
	b, err := openTestBolt(path)
	must(t, err)
	want := replicatest.Entries(1, 60, 3)
	want[20].Data = bytes.Repeat([]byte("large"), 1000)
	must(t, b.Set([]byte("generation"), []byte("disk")))
	for batch := range slices.Chunk(want, 15) {
		must(t, b.StoreLogs(batch))
	}
	must(t, b.Close())
	good, err := os.ReadFile(path)
	must(t, err)

	rnd := replicatest.Rand(t, proctest.FirstSeed(t, 1), 1)
	outcomes := map[string]int{}
	for at := range good {
		// Heads of pages and their first elements decide how the rest is read.
		if head := at%os.Getpagesize() < 80; !head && (good[at] == 0 || rnd.IntN(20) > 0) || rnd.IntN(proctest.Size(4, 1)) > 0 {
			continue
		}
		bad := bytes.Clone(good)
		bad[at] ^= 1 << rnd.IntN(8)
		must(t, os.WriteFile(path, bad, 0o600))
		b, err := openTestBolt(path)
		if err != nil {
			outcomes["refused"]++
			continue
		}
		found := b.Damage()
		for _, w := range want {
			var l raft.Log
			err := b.GetLog(w.Index, &l)
			known := errors.Is(err, raft.ErrLogNotFound) && (w.Index <= found.Lost || found.Doubt != "")
			if !known && (err != nil || l.Term != w.Term || l.Type != w.Type || !bytes.Equal(l.Data, w.Data)) {
				t.Fatalf("byte %d: entry %d is %+v (%v) with %+v", at, w.Index, l, err, found)
			}
		}
		outcomes[fmt.Sprint("lost ", found.Lost > 0, ", doubt ", found.Doubt != "")]++
		must(t, b.Close())
	}
	if len(outcomes) < 4 && proctest.FixedSeeds() {
		t.Errorf("want refusals, lost entries, doubts and harmless flips: %v", outcomes)
	}
}

// diskSize is an estimate. The file must keep to it while the log is trimmed.
func TestBolt_FileKeepsToTheLimit(t *testing.T) {
	const limit = 2 << 20
	for _, size := range []int{200, 1500, 2100, 5000, 64 << 10} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			path := filepath.Join(replicatest.MemoryDir(t), BoltLogFile)
			b, err := openTestBolt(path)
			must(t, err)
			var index uint64
			for trims := 0; trims < 8; {
				var batch []*raft.Log
				for range max(1, min(64, 64<<10/size)) {
					index++
					batch = append(batch, &raft.Log{Index: index, Term: 1, Data: make([]byte, size)})
				}
				must(t, b.StoreLogs(batch))
				if b.DiskSize() > limit {
					trims++
					must(t, b.DeleteRange(b.Surplus(limit/2, index)))
					if n := b.DiskSize(); n > limit/2 || n < limit/4 {
						t.Fatalf("%d bytes remain", n)
					}
				}
			}
			must(t, b.Close())
			// Each write copies the last page, and large entries need free pages in a row.
			if n := replicatest.FolderSize(t, filepath.Dir(path)); n > limit*9/8+16*int64(size) || n < limit/2 {
				t.Errorf("the file takes %d KiB", n>>10)
			}
		})
	}
}

func TestBolt_OnlyAWriteIsRepeated(t *testing.T) {
	for err, want := range map[error]bool{
		&os.PathError{Op: "write", Err: syscall.ENOSPC}:                true,
		&os.PathError{Op: "write", Err: syscall.EDQUOT}:                true,
		errors.New("file resize error: truncate: disk quota exceeded"): true,
		errors.New("file sync error: sync: no space left on device"):   false,
		errors.New("file resize error: truncate: input/output error"):  false,
		syscall.ENOSPC: false, // of fdatasync
	} {
		if got := boltError(err); got == nil || IsFull(got) != want {
			t.Errorf("%v gives %v, want it repeated: %v", err, got, want)
		}
	}
}
