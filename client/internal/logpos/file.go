package logpos

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/proto/host"
)

// Each process has its own file, and keeps it locked. So no process waits for another, which may be stopped.

const (
	// newFile begins the name of a file that its process has not locked yet.
	newFile = "new-"
	// readTries is how often a file is read whose process may be writing it.
	readTries = 3
)

// Dir returns the directory below base with the files of a node in one boot.
func Dir(base, cluster, node, bootID string) string {
	key := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", cluster, node, bootID))
	return filepath.Join(base, "positions", hex.EncodeToString(key[:16]))
}

// entry is the content of a file. A file that is empty or damaged counts as unknown.
type entry struct {
	Position
	// unknown: the process, or one before it, may have seen more.
	unknown bool
}

func (e entry) encode() []byte {
	flag := uint64(0)
	if e.unknown {
		flag = 1
	}
	return slices.Concat(live.EncodePair(e.Term, e.Index), live.EncodePair(e.Log, flag))
}

func readEntry(path string) entry {
	for range readTries {
		b, err := host.ReadFile(path, host.MaxLine)
		if errors.Is(err, fs.ErrNotExist) {
			return entry{}
		}
		if err != nil || len(b) != 2*live.PairBytes {
			continue
		}
		term, index, first := live.DecodePair(b[:live.PairBytes])
		log, flag, second := live.DecodePair(b[live.PairBytes:])
		if first && second {
			return entry{Position{log, term, index}, flag != 0}
		}
	}
	return entry{unknown: true}
}

// list returns the files in some directories, and whether these are all that this user can ever read.
func list(dirs []string) (paths []string, complete bool) {
	complete = true
	for _, dir := range dirs {
		files, err := os.ReadDir(dir)
		lasting := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, fs.ErrPermission)
		if err != nil && !lasting {
			complete = false
		}
		for _, f := range files {
			if !strings.HasPrefix(f.Name(), newFile) {
				paths = append(paths, filepath.Join(dir, f.Name()))
			}
		}
	}
	return paths, complete
}

// readOthers returns the entries of all files but one. A file that is removed meanwhile has been replaced by a newer
// position in another one, which may have been read or listed too early. So it starts again.
func readOthers(dirs []string, own string) []entry {
	for range readTries {
		paths, complete := list(dirs)
		var entries []entry
		for _, path := range paths {
			if path != own {
				entries = append(entries, readEntry(path))
			}
		}
		if complete && !slices.ContainsFunc(paths, isRemoved) {
			return entries
		}
	}
	return []entry{{unknown: true}}
}

func isRemoved(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// Newest returns the newest position in a directory. If that is unknown, it returns one that no log contains.
func Newest(dir string) (newest Position) {
	for _, e := range readOthers([]string{dir}, "") {
		if e.unknown {
			return Position{Term: math.MaxUint64, Index: math.MaxUint64}
		}
		if newest.before(e.Position) {
			newest = e.Position
		}
	}
	return newest
}

// create returns a new locked file in dir, and its path. Every user can read it, since the lock server does.
func create(dir string, first entry) (*os.File, string, error) {
	if err := makeDir(dir); err != nil {
		return nil, "", err
	}
	f, err := os.CreateTemp(dir, newFile)
	if err != nil {
		return nil, "", err
	}
	_, _ = f.Write(first.encode()) // in a full directory it stays empty
	path := filepath.Join(dir, strings.TrimPrefix(filepath.Base(f.Name()), newFile)+fmt.Sprint("-", os.Getpid()))
	if err = errors.Join(LockAlone(f), f.Chmod(0o644)); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return nil, "", errors.Join(err, os.Remove(f.Name()), f.Close())
	}
	return f, path, nil
}

// reuse locks the file of a process that has ended, and returns it with its new path. Under the old one another process might remove it.
func reuse(ended string) (*os.File, string, error) {
	f, err := os.OpenFile(ended, os.O_RDWR, 0)
	if err != nil {
		return nil, "", err
	}
	path := filepath.Join(filepath.Dir(ended), fmt.Sprint(rand.Uint64(), "-", os.Getpid()))
	if err = LockAlone(f); err == nil {
		err = os.Rename(ended, path)
	}
	if err != nil {
		return nil, "", errors.Join(err, f.Close())
	}
	return f, path, nil
}

// makeDir is os.MkdirAll with permissions that do not depend on the umask.
func makeDir(dir string) error {
	err := os.Mkdir(dir, 0o755)
	if errors.Is(err, fs.ErrNotExist) && filepath.Dir(dir) != dir {
		if err = makeDir(filepath.Dir(dir)); err == nil {
			err = os.Mkdir(dir, 0o755)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

// hasEnded reports whether the process of a file has ended. No other one writes it again under this name.
func hasEnded(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	return LockAlone(f) == nil
}
