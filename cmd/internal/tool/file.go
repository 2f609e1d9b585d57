package tool

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"lock_gulmd/proto/host"
)

// File modes for keys and passwords, and for what all users may read.
const (
	SecretMode = fs.FileMode(0o600)
	PublicMode = fs.FileMode(0o644)
)

// WriteFile is ReplaceFile for content that is in memory.
func WriteFile(path string, text []byte, mode fs.FileMode) error {
	return ReplaceFile(path, mode, func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	})
}

// ReplaceFile atomically replaces a file with the output of write, and syncs the file and its directory.
// If write fails, the old file stays.
func ReplaceFile(path string, mode fs.FileMode, write func(io.Writer) error) error {
	return replaceFile(path, mode, write, (*os.File).Sync)
}

func replaceFile(path string, mode fs.FileMode, write func(io.Writer) error, sync func(*os.File) error) error {
	tmp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*") // with mode 0600
	if err != nil {
		return err
	}
	err = host.ReplaceFileWith(path, tmp, func() error {
		if err := write(tmp); err != nil {
			return err
		}
		if err := tmp.Chmod(mode); err != nil {
			return err
		}
		return sync(tmp)
	})
	if err != nil {
		return err
	}

	dir, err := os.Open(filepath.Dir(path))
	if err == nil {
		err = errors.Join(sync(dir), dir.Close())
	}
	// A write-only directory cannot be opened, and some network file systems cannot sync a directory.
	// The file is in place, and nothing more can be done for it.
	if errors.Is(err, syscall.EACCES) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}
