package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"lock_gulmd/proto/smallfile"
)

// SmallFiles keeps files of a few kilobytes, each replaced as a whole.
type SmallFiles interface {
	// Load returns nil when there is no such file.
	Load(name string) ([]byte, error)
	// Save returns when the file is durable.
	Save(name string, data []byte) error
}

// Folder keeps small files in a directory.
type Folder string

// Load implements SmallFiles.
func (f Folder) Load(name string) ([]byte, error) {
	b, err := smallfile.Read(filepath.Join(string(f), name), smallfile.Text)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// Save implements SmallFiles.
func (f Folder) Save(name string, data []byte) error {
	path := filepath.Join(string(f), name)
	tmp, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = tmp.Write(data)
	if err == nil {
		err = tmp.Sync()
	}
	if err = errors.Join(err, tmp.Close()); err != nil {
		return errors.Join(err, os.Remove(tmp.Name()))
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return SyncFolder(string(f))
}

// Remove implements removableFiles.
func (f Folder) Remove(name string) error {
	if err := os.Remove(filepath.Join(string(f), name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return SyncFolder(string(f))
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
