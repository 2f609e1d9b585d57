package agents

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"lock_gulmd/proto/host"
)

// reused reports whether the group's number now belongs to another process. The
// kernel gives a number to no new process while a group uses it, so the group is
// empty then, and must not be killed under that number.
func (f pidfile) reused() (bool, error) {
	leader, err := host.Process(f.pid)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && leader.Start != f.start, err
}

// running reports whether a process of the group that the pidfile names still runs.
// It may miss one that was started meanwhile, unless the whole group was sent SIGKILL
// before.
func (f pidfile) running() (bool, error) {
	if reused, err := f.reused(); reused || err != nil {
		return false, err
	}

	dirs, err := host.ListProcesses("/proc")
	if err != nil {
		return false, err
	}
	if len(dirs) == 0 {
		return false, errors.New("/proc shows no processes; is it mounted?")
	}

	for _, dir := range dirs {
		s, err := host.ReadProcess(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, err
		}
		if s.Group != f.pid {
			continue
		}
		if alive, err := anyThreadRuns(dir, s); alive || err != nil {
			return alive, err
		}
	}
	return false, nil
}

// kill sends SIGKILL to the whole group. It returns false if there was no process left
// in it; zombies count as processes.
func (f pidfile) kill() (bool, error) {
	if reused, err := f.reused(); reused || err != nil {
		return false, err
	}
	err := syscall.Kill(-f.pid, syscall.SIGKILL)
	if errors.Is(err, syscall.ESRCH) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("kill process group %d: %w", f.pid, err)
	}
	return true, nil
}

// anyThreadRuns reports whether a process runs. A process is listed as a zombie as soon
// as its first thread has ended, even if others still run.
func anyThreadRuns(dir string, s host.ProcessStat) (bool, error) {
	if !s.Ended() {
		return true, nil
	}

	threads, err := host.ListProcesses(filepath.Join(dir, "task"))
	if err != nil {
		return false, err
	}
	for _, thread := range threads {
		t, err := host.ReadProcess(thread)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, err
		}
		if !t.Ended() {
			return true, nil
		}
	}
	return false, nil
}
