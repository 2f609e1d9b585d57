package storage

import (
	"io"
	"os"
	"syscall"

	"lock_gulmd/proto/host"
)

// fileSystem is what the WAL, the record and the small files need of the operating system. A name that was created, renamed or
// removed is durable only after SyncDir, and the content of a file only after one of its syncs.
type fileSystem interface {
	// Open takes the flags of os.OpenFile. Only its owner can access a new file.
	Open(path string, flag int) (file, error)
	ReadFile(path string, limit int64) ([]byte, error)
	// List returns the names in a directory, sorted.
	List(dir string) ([]string, error)
	// Rename is atomic. Both paths are in the same directory.
	Rename(from, to string) error
	Remove(path string) error
	SyncDir(dir string) error
}

// file is an open file of a fileSystem.
type file interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Name() string
	// Allocate extends the file with zeros.
	Allocate(size int64) error
	Sync() error
	// SyncData is Sync without the timestamps.
	SyncData() error
}

// osFiles is the real fileSystem.
type osFiles struct{}

func (osFiles) Open(path string, flag int) (file, error) {
	f, err := os.OpenFile(path, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFiles) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, err
}

func (osFiles) ReadFile(path string, limit int64) ([]byte, error) { return host.ReadFile(path, limit) }
func (osFiles) Rename(from, to string) error                      { return os.Rename(from, to) }
func (osFiles) Remove(path string) error                          { return os.Remove(path) }
func (osFiles) SyncDir(dir string) error                          { return SyncFolder(dir) }

type osFile struct{ *os.File }

func (f osFile) Allocate(size int64) error { return Allocate(f.File, size) }
func (f osFile) SyncData() error           { return syscall.Fdatasync(int(f.Fd())) }
