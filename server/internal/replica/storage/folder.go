package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"lock_gulmd/proto/host"
)

// SmallFiles keeps files of a few kilobytes, each replaced as a whole.
type SmallFiles interface {
	// Load returns nil when there is no such file.
	Load(name string) ([]byte, error)
	// Save returns when the file is durable.
	Save(name string, data []byte) error
}

// Folder keeps small files in a directory.
type Folder struct {
	files fileSystem
	dir   string
}

// NewFolder returns the small files in dir.
func NewFolder(dir string) Folder { return Folder{osFiles{}, dir} }

// Load implements SmallFiles.
func (f Folder) Load(name string) ([]byte, error) {
	b, err := f.files.ReadFile(filepath.Join(f.dir, name), host.MaxText)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// Save implements SmallFiles.
func (f Folder) Save(name string, data []byte) error {
	path := filepath.Join(f.dir, name)
	tmp, err := f.files.Open(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	_, err = tmp.WriteAt(data, 0)
	if err == nil {
		err = tmp.Sync()
	}
	if err = errors.Join(err, tmp.Close()); err != nil {
		return errors.Join(err, f.files.Remove(tmp.Name()))
	}
	if err := f.files.Rename(path+".tmp", path); err != nil {
		return err
	}
	return f.files.SyncDir(f.dir)
}

// Remove implements removableFiles.
func (f Folder) Remove(name string) error {
	if err := removeIfExists(f.files, filepath.Join(f.dir, name)); err != nil {
		return err
	}
	return f.files.SyncDir(f.dir)
}

func removeIfExists(files fileSystem, path string) error {
	if err := files.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// MakeFolder creates a directory and its missing parents, durably.
func MakeFolder(dir string) error {
	var missing []string
	for path := filepath.Clean(dir); path != filepath.Dir(path); path = filepath.Dir(path) {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missing = append(missing, path)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, path := range missing {
		// A parent that is writable but not readable cannot be synced.
		if err := SyncFolder(filepath.Dir(path)); err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

// SyncFolder makes the entries of a directory durable.
func SyncFolder(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// SaveJSON writes v to the small file name, readable for operators.
func SaveJSON(f SmallFiles, name string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	if err := f.Save(name, append(b, '\n')); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}
