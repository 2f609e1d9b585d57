package jobtree

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"lock_gulmd/proto/host"
)

// NoCgroup says why a job has no cgroup. A log handler recognizes the library's warning by an attribute of this type.
type NoCgroup string

// CgroupsOff is the reason that the node daemon of a development cluster gives for a job without a cgroup. It is no fault.
const CgroupsOff = "a development cluster creates no cgroups"

const (
	killPause = 5 * time.Millisecond
	// killLimit is how long killed processes may take to exit.
	killLimit = 10 * time.Second
)

// Kill kills the processes that keep the lock, and waits until they have exited.
func (j *Job) Kill() error {
	for began := time.Now(); ; time.Sleep(killPause) {
		failed := j.Signal(syscall.SIGKILL)
		keepers, done := j.Keepers()
		if done {
			return nil
		}
		if time.Since(began) > killLimit {
			return errors.Join(fmt.Errorf("processes of a job survive SIGKILL: %v", keepers), failed)
		}
	}
}

// KillAll is Job.Kill for the jobs in the directory of a Registry whose process has exited. The directory may be missing.
func KillAll(dir string) error {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range files {
		var r record
		// A file that was being written has no ID, or not the one of its name.
		data, unread := host.ReadFile(filepath.Join(dir, f.Name()), host.MaxText)
		if unread == nil && json.Unmarshal(data, &r) == nil && r.ID == f.Name() && !r.Released {
			err = errors.Join(err, r.Kill())
		} else if IsTransient(unread) {
			err = errors.Join(err, unread)
		}
	}
	return err
}
