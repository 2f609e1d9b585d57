package storage

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
	"lock_gulmd/server/internal/replica/replicatest"
)

// randomCalls returns the result of each of many calls.
func randomCalls(files fileSystem, dir string, seed uint64) (results []string) {
	rnd := rand.New(rand.NewPCG(seed, 1))
	path := func() string { return filepath.Join(dir, []string{"a", "b", "c", "missing/d"}[rnd.IntN(4)]) }
	note := func(op string, value any, err error) {
		kind := slices.IndexFunc([]error{nil, io.EOF, fs.ErrNotExist, fs.ErrClosed, host.ErrTooLarge}, func(e error) bool { return errors.Is(err, e) })
		results = append(results, fmt.Sprintf("%s: %v, error of kind %d", op, value, kind))
	}
	var open []file
	for range 300 {
		f, err := files.Open(path(), os.O_RDWR|[]int{0, os.O_CREATE, os.O_CREATE | os.O_TRUNC}[rnd.IntN(3)])
		if note("open", nil, err); err != nil {
			continue
		}
		open = append(open, f)
		for range 8 {
			// An earlier file may have been renamed, removed or truncated since.
			f, b := open[max(0, len(open)-1-rnd.IntN(3))], bytes.Repeat([]byte{byte(rnd.Uint32())}, 1+rnd.IntN(3*sector))
			switch rnd.IntN(10) {
			case 0:
				note("rename", nil, files.Rename(path(), path()))
			case 1:
				note("remove", nil, files.Remove(path()))
			case 2:
				names, err := files.List(filepath.Dir(path()))
				note("list", names, err)
			case 3:
				b, err := files.ReadFile(path(), 5*sector)
				note("read file", []any{b == nil, crc32.ChecksumIEEE(b)}, err)
			case 4:
				note("allocate", nil, f.Allocate(6*sector))
			case 5:
				note("sync", filepath.Base(f.Name()), errors.Join(f.Sync(), f.SyncData(), files.SyncDir(filepath.Dir(path()))))
			case 6, 7:
				n, err := f.WriteAt(b, rnd.Int64N(3*sector))
				note("write", n, err)
			default:
				n, err := f.ReadAt(b, rnd.Int64N(3*sector))
				note("read", crc32.ChecksumIEEE(b[:n]), err)
			}
		}
	}
	for _, f := range open {
		note("close", nil, f.Close())
		n, err := f.WriteAt([]byte{1}, 0)
		note("write after close", n, err)
		n, err = f.ReadAt([]byte{1}, 0)
		note("read after close", n, err)
		note("sync after close", nil, f.Sync())
		note("second close", nil, f.Close())
	}
	return results
}

func TestContract_FileSystem(t *testing.T) {
	seed := proctest.FirstSeed(t, 1)
	got := randomCalls(newCrashFS(), crashDir, seed)
	for i, want := range randomCalls(osFiles{}, replicatest.MemoryDir(t), seed) {
		if got[i] != want {
			t.Fatalf("seed %d, call %d: the double gives %q, the real file system %q", seed, i, got[i], want)
		}
	}
}

func TestCrashFS_ForgetsWhatWasNotSynced(t *testing.T) {
	c := newCrashFS()
	f, err := c.Open(crashDir+"/a", os.O_RDWR|os.O_CREATE)
	must(t, err)
	write := func(text string) error { _, err := f.WriteAt([]byte(text), 0); return err }
	leaves := func(err error, want string) {
		t.Helper()
		must(t, err)
		got, next := "", c.afterKill().afterPowerLoss(never, never)
		for path, inode := range next.names.now {
			got += fmt.Sprintf("%s=%s", filepath.Base(path), next.files[inode].now)
		}
		if got != want {
			t.Errorf("a power loss leaves %q, want %q", got, want)
		}
	}
	leaves(errors.Join(write("1"), f.Sync()), "")
	leaves(errors.Join(write("2"), c.SyncDir(crashDir)), "a=1")
	leaves(errors.Join(c.Rename(f.Name(), crashDir+"/b"), f.SyncData()), "a=2")
	leaves(c.SyncDir(crashDir), "b=2")
	leaves(c.Remove(crashDir+"/b"), "b=2")
	leaves(c.SyncDir(crashDir), "")
}
