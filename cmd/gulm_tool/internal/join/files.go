package join

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"lock_gulmd/proto/host"
)

// scratch is the name under which a file is prepared. It is always the same, so that the next run removes what an
// interrupted one has left.
const scratch = ".gulm-join.new"

// file is the state of a path: a regular file, a symbolic link, or nothing for the nil pointer.
type file struct {
	data []byte
	link string
	mode fs.FileMode
	// uid and gid are -1 for those of this process.
	uid, gid int
}

// transaction changes files one at a time, each atomically, and can restore them in reverse order. So every state
// that a rollback passes through has existed before.
type transaction struct {
	step    func() error
	undo    []func() error
	written []string
}

func (t *transaction) do(change func() error) error {
	if err := t.step(); err != nil {
		return err
	}
	return change()
}

// put gives a path a new state.
func (t *transaction) put(path string, f *file) error {
	old, err := load(path)
	if err != nil {
		return err
	}
	t.undo = append(t.undo, func() error {
		if now, err := load(path); err == nil && now.equal(old) {
			return nil
		}
		return store(path, old)
	})
	return t.do(func() error { return store(path, f) })
}

// write is put for a file that the result lists.
func (t *transaction) write(path string, f *file) error {
	if !slices.Contains(t.written, path) {
		t.written = append(t.written, path)
	}
	return t.put(path, f)
}

// mkdir creates a directory that all users may enter, unless it exists.
func (t *transaction) mkdir(path string) error {
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	if err := os.Mkdir(path, 0o755); err != nil {
		return err
	}
	t.undo = append(t.undo, func() error { return os.Remove(path) })
	return os.Chmod(path, 0o755) // regardless of the umask
}

func (t *transaction) rollback() error {
	for _, undo := range slices.Backward(t.undo) {
		if err := undo(); err != nil {
			return err
		}
	}
	return nil
}

func (f *file) equal(other *file) bool {
	if f == nil || other == nil {
		return f == other
	}
	return bytes.Equal(f.data, other.data) && f.link == other.link && f.mode == other.mode && f.uid == other.uid && f.gid == other.gid
}

func load(path string) (*file, error) {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	stat := info.Sys().(*syscall.Stat_t)
	f := &file{mode: info.Mode().Perm(), uid: int(stat.Uid), gid: int(stat.Gid)}
	switch info.Mode().Type() {
	case 0:
		f.data, err = host.ReadFile(path, host.MaxPEM)
	case fs.ModeSymlink:
		f.link, err = os.Readlink(path)
	default:
		err = fmt.Errorf("%s is not a regular file", path)
	}
	return f, err
}

// content returns what a daemon would read from a path, nil if there is nothing.
func content(path string) ([]byte, error) {
	data, err := host.ReadFile(path, host.MaxPEM)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// store replaces a path durably. Unlike tool.WriteFile it sets the owner before the file appears, and makes links.
func store(path string, f *file) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	if f == nil {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return dir.Sync()
	}
	tmp := filepath.Join(dir.Name(), scratch)
	_ = os.Remove(tmp) // create fails if it is still there
	defer os.Remove(tmp)
	if err := create(tmp, f); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	return dir.Sync()
}

func create(path string, f *file) error {
	if f.link != "" {
		return os.Symlink(f.link, path)
	}
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = out.Write(f.data)
	return errors.Join(err, out.Chown(f.uid, f.gid), out.Chmod(f.mode), out.Sync(), out.Close())
}
