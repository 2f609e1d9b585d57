package replica

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

func openTestBolt(path string) (*boltLog, error) {
	f, err := checkBolt(path)
	if err != nil {
		return nil, err
	}
	return openBoltLog(path, f)
}

// No flipped bit ends the process, changes an entry or shortens the log unnoticed.
func TestBolt_FlippedBitIsFound(t *testing.T) {
	path := filepath.Join(memoryDir(t), boltLogFile)
	b, err := openTestBolt(path)
	must(t, err)
	want := entries(1, 60, 3)
	want[20].Data = bytes.Repeat([]byte("large"), 1000)
	must(t, b.Set(generationKey, []byte("disk")))
	for batch := range slices.Chunk(want, 15) {
		must(t, b.StoreLogs(batch))
	}
	must(t, b.Close())
	good, err := os.ReadFile(path)
	must(t, err)

	rnd := rand.New(rand.NewPCG(1, 1))
	outcomes := map[string]int{}
	for at := range good {
		// Heads of pages and their first elements decide how the rest is read.
		if head := at%os.Getpagesize() < 80; !head && (good[at] == 0 || rnd.IntN(20) > 0) || testing.Short() && rnd.IntN(8) > 0 {
			continue
		}
		bad := bytes.Clone(good)
		bad[at] ^= 1 << rnd.IntN(8)
		must(t, os.WriteFile(path, bad, 0o600))
		b, err := openTestBolt(path)
		if err != nil {
			outcomes[refused]++
			continue
		}
		found := b.damage()
		for _, w := range want {
			var l raft.Log
			err := b.GetLog(w.Index, &l)
			known := errors.Is(err, raft.ErrLogNotFound) && (w.Index <= found.lost || found.doubt != "")
			if !known && (err != nil || l.Term != w.Term || l.Type != w.Type || !bytes.Equal(l.Data, w.Data)) {
				t.Fatalf("byte %d: entry %d is %+v (%v) with %+v", at, w.Index, l, err, found)
			}
		}
		outcomes[fmt.Sprint("lost ", found.lost > 0, ", doubt ", found.doubt != "")]++
		must(t, b.Close())
	}
	if len(outcomes) < 4 {
		t.Errorf("want refusals, lost entries, doubts and harmless flips: %v", outcomes)
	}
}

// The counterpart of TestDamagedFolder for the log itself.
func TestDamagedFolder_boltEntries(t *testing.T) {
	server := newUsedServerOn(t, "lk1", LogStoreBolt)
	other := newUsedServerOn(t, "lk2", LogStoreBolt).now
	flip := func(text string) func(f folderOf) { // old pages have copies
		return func(f folderOf) {
			f[boltLogFile] = bytes.ReplaceAll(f[boltLogFile], []byte(text), append([]byte{text[0] ^ 1}, text[1:]...))
		}
	}
	all := []string{"command a", "command b", "command c", "command d", "command e"}
	for what, test := range map[string]struct {
		spoil func(f folderOf)
		want  string
		lost  int
	}{
		"nothing":                       {func(folderOf) {}, harmless, 0},
		"a bit covered by the snapshot": {flip("command a"), harmless, 0},
		"a bit in the middle":           {flip("command c"), refused, 0},
		"a bit of the last entry":       {flip("command e"), refused, 0},
		"a bit of the list of servers":  {flip("Suffrage"), harmless, 0},
		"the name of the bucket":        {flip(boltEntries), refused, 0},
		"the newest meta page":          {func(f folderOf) { spoilNewestMeta(t, f[boltLogFile]) }, doubtful, 1},
		"gone":                          {func(f folderOf) { f.remove(boltLogFile) }, refused, 0},
		"old":                           {func(f folderOf) { f.replace(boltLogFile, server.old) }, marked, 2},
		"of another server":             {func(f folderOf) { f.replace(boltLogFile, other) }, refused, 0},
	} {
		t.Run(what, func(t *testing.T) {
			f, server := server.now.clone(), *server
			server.t = t
			test.spoil(f)
			f.write(t, server.dir)
			server.mark.write(t, server.marks)
			if test.want == refused {
				if _, err := Open(server.config(&countingHandler{}), &tape{}); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "move the folder away") {
					t.Fatalf("opened with %v", err)
				}
				return
			}
			if held, doubted := server.run(nil); !slices.Equal(held, all[:len(all)-test.lost]) || doubted != (test.want != harmless) {
				t.Errorf("the machine holds %q, doubtful: %v", held, doubted)
			}
			server.run(func(r *Replica) {
				// Any entry may be sent to a standby.
				first, err := r.disk.log.FirstIndex()
				for i := first; i <= r.raft.LastIndex() && err == nil; i++ {
					var l raft.Log
					err = errors.Join(r.disk.log.GetLog(i, &l), checkEntry(&l))
				}
				if err != nil || len(r.disk.doubts) > 0 {
					t.Errorf("at the next start: %v, doubts %q", err, r.disk.doubts)
				}
			})
		})
	}
}

func spoilNewestMeta(t *testing.T, file []byte) {
	t.Helper()
	transaction := func(page int) []byte { return file[page*os.Getpagesize()+boltPageHead+48:] }
	newest := transaction(0)
	if other := transaction(1); binary.NativeEndian.Uint64(other) > binary.NativeEndian.Uint64(newest) {
		newest = other
	}
	newest[8] ^= 1 // the checksum
}

// diskSize is an estimate. The file must keep to it while the log is trimmed.
func TestBolt_FileKeepsToTheLimit(t *testing.T) {
	const limit = 2 << 20
	for _, size := range []int{200, 1500, 2100, 5000, 64 << 10} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			path := filepath.Join(memoryDir(t), boltLogFile)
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
				if b.diskSize() > limit {
					trims++
					must(t, b.DeleteRange(b.surplus(limit/2, index)))
					if n := b.diskSize(); n > limit/2 || n < limit/4 {
						t.Fatalf("%d bytes remain", n)
					}
				}
			}
			must(t, b.Close())
			// Each write copies the last page, and large entries need free pages in a row.
			if n := folderSize(t, filepath.Dir(path)); n > limit*9/8+16*int64(size) || n < limit/2 {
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
		if got := boltError(err); got == nil || isFull(got) != want {
			t.Errorf("%v gives %v, want it repeated: %v", err, got, want)
		}
	}
}
