package logpos

import (
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/live"
)

func TestCover_RemovesOnlyTheFilesOfEndedProcesses(t *testing.T) {
	dir := t.TempDir()
	running := start(t, dir).attach(1).sees("index: 1")
	for range 5 {
		start(t, dir).Close() // its login fails
		start(t, dir).attach(1).sees("index: 2").cover().Close()
		files, _ := os.ReadDir(dir)
		checktest.Equal(t, "files", len(files), 2)
	}

	p := start(t, dir).attach(1)
	running.sees("index: 9").Close() // later than the first index of the other one
	p.sees("index: 3").cover().wantSeen("1/1/9")
}

func TestSeen_DamagedFileIsUnknown(t *testing.T) {
	good := entry{Position: Position{1, 1, 5}}.encode()
	flipped := func(i int) []byte {
		b := slices.Clone(good)
		b[i] ^= 1
		return b
	}
	for name, content := range map[string][]byte{
		"empty": nil, "torn": good[:live.PairBytes], "too long": append(slices.Clone(good), 0),
		"first half": flipped(0), "second half": flipped(live.PairBytes),
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			checktest.Err(t, os.WriteFile(filepath.Join(dir, "1"), good, 0o600), nil)
			wantFiles(t, dir, "1/1/5")
			checktest.Err(t, os.WriteFile(filepath.Join(dir, "1"), content, 0o600), nil)
			wantFiles(t, dir, "unknown")
			checktest.Equal(t, "newest", Newest(dir), Position{Term: math.MaxUint64, Index: math.MaxUint64})
			start(t, dir).attach(1).sees("index: 6").cover().wantSeen("1/1/6")
		})
	}
}

// limited calls f with a resource limit of 0.
func limited(t *testing.T, resource int, f func()) {
	t.Helper()
	var before syscall.Rlimit
	checktest.Err(t, syscall.Getrlimit(resource, &before), nil)
	checktest.Err(t, syscall.Setrlimit(resource, &syscall.Rlimit{Max: before.Max}), nil)
	defer func() { checktest.Err(t, syscall.Setrlimit(resource, &before), nil) }()
	f()
}

func TestSeen_UnlistedDirectoryIsUnknown(t *testing.T) {
	dir := t.TempDir()
	start(t, dir).attach(1).sees("index: 5")
	p := start(t, dir, filepath.Join(dir, "missing"))
	limited(t, syscall.RLIMIT_NOFILE, func() { p.wantSeen("unknown") })
	p.wantSeen("1/1/5")
}

func TestRecord_WithoutFreeSpace(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	p := start(t, dir).attach(1).sees("index: 5")
	limited(t, syscall.RLIMIT_FSIZE, func() {
		p.sees("replies {} index: 6")
		start(t, other).attach(1).sees("index: 7")
	})
	p.wantSeen("1/1/6")
	wantFiles(t, dir, "unknown")
	wantFiles(t, other, "unknown")
	p.sees("index: 6")
	wantFiles(t, dir, "1/1/6")
}

func TestNote_FailsIfTheFileStaysOutdated(t *testing.T) {
	p := start(t, t.TempDir()).attach(1)
	checktest.Err(t, p.file.Close(), nil)
	checktest.Err(t, note(t, p.stream, "replies {} index: 6"), os.ErrClosed)
}

func TestOpen_EveryUserCanRead(t *testing.T) {
	base := t.TempDir()
	defer syscall.Umask(syscall.Umask(0o077))
	dir := Dir(base, "alpha", "n1", "boot")
	for path, want := range map[string]fs.FileMode{start(t, dir).path: 0o644, dir: 0o755, filepath.Dir(dir): 0o755} {
		info, err := os.Stat(path)
		checktest.Err(t, err, nil)
		checktest.Equal(t, path, info.Mode().Perm(), want)
	}
}

func TestOpen_UsesTheFirstWritableDirectory(t *testing.T) {
	file, own, shared := filepath.Join(t.TempDir(), "file"), t.TempDir(), t.TempDir()
	checktest.Err(t, os.WriteFile(file, nil, 0o600), nil)
	unwritable := filepath.Join(file, "dir") // also for root
	start(t, shared).attach(1).sees("index: 9")
	start(t, unwritable, own, shared).attach(1).sees("index: 5").wantSeen("1/1/9")
	wantFiles(t, own, "1/1/5")

	r, err := Open(Config{Dirs: []string{unwritable}})
	checktest.Err(t, err, syscall.ENOTDIR)
	(&process{Record: r, t: t}).attach(1).sees("index: 5").cover().wantSeen("1/1/5")
}

func TestReuse_TakesOnlyTheFileOfAnEndedProcess(t *testing.T) {
	dir := t.TempDir()
	start(t, dir).attach(1).sees("index: 5")
	p := &process{Record: &Record{cfg: Config{Dirs: []string{dir}}}, t: t}
	t.Cleanup(p.Close)
	p.ended, _ = list(p.cfg.Dirs)
	checktest.Equal(t, "reuses the file of a running process", p.reuseEnded(), false)

	start(t, dir).attach(1).sees("index: 7").Close()
	late := start(t, dir) // it has found that file too
	p.ended, _ = list(p.cfg.Dirs)
	p.ended = slices.DeleteFunc(p.ended, func(path string) bool { return !hasEnded(path) })
	checktest.Equal(t, "reuses the file of an ended process", p.reuseEnded(), true)
	wantFiles(t, dir, "1/1/7")
	p.attach(1)
	checktest.Equal(t, "newest before the first index", Newest(dir).Term, math.MaxUint64)
	late.attach(1).sees("index: 8").cover()
	p.sees("index: 9").cover()
	wantFiles(t, dir, "1/1/9")
}
