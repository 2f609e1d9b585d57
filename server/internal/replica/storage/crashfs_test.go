package storage

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"lock_gulmd/proto/host"
)

const (
	// crashDir is the only directory of a crashFS.
	crashDir = "/data"
	// sector is the unit in which a write survives a power loss.
	sector = 512
)

// crashFS is a fileSystem that keeps no more than POSIX promises: the sync of a file does not save its name, the sync of the
// directory saves no content, and unsynced changes survive in any combination. It is for one goroutine.
type crashFS struct {
	// names has the index into files of each path.
	names cached[map[string]int]
	files []cached[[]byte]
	// before, if set, is called before each change and each sync. An error fails the operation.
	before func(op string) error
}

// cached is a value in the page cache. Applying all of pending to a copy of durable gives now. Neither value is changed in place.
type cached[T any] struct {
	now, durable T
	pending      []func(T) T
}

func (c *cached[T]) change(clone func(T) T, changes ...func(T) T) {
	c.now, c.pending = clone(c.now), slices.Concat(c.pending, changes)
	for _, change := range changes {
		c.now = change(c.now)
	}
}

func (c *cached[T]) sync() { c.durable, c.pending = c.now, nil }

func (c *cached[T]) losePower(clone func(T) T, survives func() bool) {
	kept := slices.DeleteFunc(slices.Clone(c.pending), func(func(T) T) bool { return !survives() })
	if c.now = c.durable; len(kept) > 0 {
		c.change(clone, kept...)
	}
	c.sync()
}

func newCrashFS() *crashFS {
	return &crashFS{names: cached[map[string]int]{now: map[string]int{}, durable: map[string]int{}}}
}

func never() bool  { return false }
func always() bool { return true }

// afterKill returns what the next process finds: everything, but it is no more durable than it was.
func (c *crashFS) afterKill() *crashFS { return &crashFS{names: c.names, files: slices.Clone(c.files)} }

// afterPowerLoss returns what the next boot finds. The functions say whether an unsynced change of a name or a sector survives.
func (c *crashFS) afterPowerLoss(name, data func() bool) *crashFS {
	next := c.afterKill()
	next.names.losePower(maps.Clone, name)
	for i := range next.files {
		next.files[i].losePower(bytes.Clone, data)
	}
	return next
}

func (c *crashFS) do(op, path string, change func()) error {
	if c.before != nil {
		if err := c.before(op + " " + filepath.Base(path)); err != nil {
			return err
		}
	}
	change()
	return nil
}

// relink takes the name from away and gives the name to to a file, atomically. Either may be empty.
func (c *crashFS) relink(from, to string, inode int) {
	c.names.change(maps.Clone, func(names map[string]int) map[string]int {
		if delete(names, from); to != "" {
			names[to] = inode
		}
		return names
	})
}

func (c *crashFS) Open(path string, flag int) (file, error) {
	inode, exists := c.names.now[path]
	f := &crashFile{fs: c, path: path, inode: inode}
	switch {
	case exists && flag&os.O_TRUNC != 0:
		return f, f.change("truncate", func([]byte) []byte { return nil })
	case exists:
		return f, nil
	case flag&os.O_CREATE == 0 || filepath.Dir(path) != crashDir:
		return nil, fs.ErrNotExist
	}
	return f, c.do("create", path, func() {
		f.inode, c.files = len(c.files), append(c.files, cached[[]byte]{})
		c.relink("", path, f.inode)
	})
}

func (c *crashFS) ReadFile(path string, limit int64) ([]byte, error) {
	switch inode, exists := c.names.now[path]; {
	case !exists:
		return nil, fs.ErrNotExist
	case int64(len(c.files[inode].now)) > limit:
		return nil, host.ErrTooLarge
	default:
		return append([]byte{}, c.files[inode].now...), nil
	}
}

func (c *crashFS) List(dir string) (names []string, err error) {
	if dir != crashDir {
		return nil, fs.ErrNotExist
	}
	for _, path := range slices.Sorted(maps.Keys(c.names.now)) {
		names = append(names, filepath.Base(path))
	}
	return names, nil
}

func (c *crashFS) Rename(from, to string) error { return c.move("rename", from, to) }
func (c *crashFS) Remove(path string) error     { return c.move("remove", path, "") }

func (c *crashFS) move(op, from, to string) error {
	inode, exists := c.names.now[from]
	if !exists || to != "" && filepath.Dir(to) != crashDir {
		return fs.ErrNotExist
	}
	return c.do(op, from, func() { c.relink(from, to, inode) })
}

func (c *crashFS) SyncDir(dir string) error {
	if dir != crashDir {
		return fs.ErrNotExist
	}
	return c.do("sync", dir, c.names.sync)
}

type crashFile struct {
	fs     *crashFS
	path   string
	inode  int
	closed bool
}

func (f *crashFile) change(op string, changes ...func([]byte) []byte) error {
	if f.closed {
		return fs.ErrClosed
	}
	return f.fs.do(op, f.path, func() { f.fs.files[f.inode].change(bytes.Clone, changes...) })
}

func extend(b []byte, size int64) []byte { return append(b, make([]byte, max(0, int(size)-len(b)))...) }

func (f *crashFile) WriteAt(p []byte, offset int64) (int, error) {
	var sectors []func([]byte) []byte
	for rest := bytes.Clone(p); len(rest) > 0; {
		at, part := offset, rest[:min(len(rest), sector-int(offset%sector))]
		sectors = append(sectors, func(b []byte) []byte {
			b = extend(b, at+int64(len(part)))
			copy(b[at:], part)
			return b
		})
		offset, rest = offset+int64(len(part)), rest[len(part):]
	}
	if err := f.change("write", sectors...); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (f *crashFile) Allocate(size int64) error {
	return f.change("allocate", func(b []byte) []byte { return extend(b, size) })
}

func (f *crashFile) ReadAt(p []byte, offset int64) (int, error) {
	if f.closed {
		return 0, fs.ErrClosed
	}
	return bytes.NewReader(f.fs.files[f.inode].now).ReadAt(p, offset)
}

func (f *crashFile) Sync() error {
	if f.closed {
		return fs.ErrClosed
	}
	return f.fs.do("sync", f.path, f.fs.files[f.inode].sync)
}

func (f *crashFile) SyncData() error { return f.Sync() }
func (f *crashFile) Name() string    { return f.path }

func (f *crashFile) Close() error {
	if f.closed {
		return fs.ErrClosed
	}
	f.closed = true
	return nil
}
