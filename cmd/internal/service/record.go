package service

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/host"
)

const recordFile = "record"

// Record is what a daemon has worked with. S has its settings; the next process may be of another release, so the names of
// its fields are stored data.
type Record[S any] struct {
	// Config is the configuration directory, as an absolute path.
	Config   string `json:"config"`
	Settings S      `json:"settings"`
	// Stamp identifies the file from which a lock server has read Settings. It is "" for a node daemon, and for release 0.4.0.
	Stamp string `json:"stamp,omitempty"`
	// PEM is nil in development mode, and if the key came from a pipe.
	PEM *PEM `json:"pem,omitempty"`
}

// ReadRecord returns the record in a directory, or why there is none that is intact and private. Settings that it lacks keep
// their defaults.
func ReadRecord[S any](dir string, defaults S) (*Record[S], error) {
	if err := checkPrivate(dir); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, recordFile)
	if info, err := os.Stat(path); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	data, err := host.ReadFile(path, host.MaxState)
	if err != nil {
		return nil, err
	}
	r := &Record[S]{Settings: defaults}
	if json.Unmarshal(data, r) != nil || r.Config == "" {
		return nil, fmt.Errorf("%s is damaged: remove it", path)
	}
	return r, nil
}

// RemoveRecord deletes the record in a directory, and the directory if that leaves it empty.
func RemoveRecord(dir string) error {
	if err := checkPrivate(dir); err != nil {
		return err
	}
	err := os.Remove(filepath.Join(dir, recordFile))
	_ = os.Remove(dir)
	return err
}

func (r *Record[S]) save(dir string) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := makePrivate(dir); err != nil {
		return err
	}
	return host.ReplaceFile(filepath.Join(dir, recordFile), data)
}

func makePrivate(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return checkPrivate(dir)
}

// checkPrivate rejects a directory in which another user could read a key, or choose the daemon's settings.
func checkPrivate(dir string) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	owner, known := info.Sys().(*syscall.Stat_t)
	if own := known && int(owner.Uid) == os.Geteuid(); !own || !info.IsDir() || info.Mode().Perm()&0o077 != 0 {
		return fmt.Errorf("%s is not a directory of this user with mode 0700: remove it", dir)
	}
	return nil
}

func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// IsLocked reports whether a process has an exclusive flock(2) on a file. There is nothing to inherit from a daemon that runs.
func IsLocked(path string) bool {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}
