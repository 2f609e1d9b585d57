package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// ProcessStat is the part of a stat file that fencing needs.
type ProcessStat struct {
	// State is the letter of the state, such as R or Z.
	State byte
	// Parent and Group are the numbers of the parent process and of the process
	// group.
	Parent, Group int
	// Start is the time from boot to the start of the process, in clock ticks.
	// Together with its number it identifies a process.
	Start uint64
}

// Ended reports whether the process or thread has ended and only waits to be
// collected by its parent.
func (s ProcessStat) Ended() bool { return s.State == 'Z' || s.State == 'X' || s.State == 'x' }

// Process reads the stat file of a process. The error is fs.ErrNotExist if there
// is no such process.
func Process(pid int) (ProcessStat, error) { return ReadProcess(fmt.Sprintf("/proc/%d", pid)) }

// ReadProcess reads the stat file in the folder of a process or thread, as returned by
// List. The error is fs.ErrNotExist if the process is gone, also when it vanished
// while the file was read.
func ReadProcess(dir string) (ProcessStat, error) {
	text, err := os.ReadFile(filepath.Join(dir, "stat"))
	switch {
	case vanished(err):
		return ProcessStat{}, fs.ErrNotExist
	case err != nil:
		return ProcessStat{}, err
	}
	return parse(text)
}

// IsRunning reports whether a process exists and has not ended.
func IsRunning(pid int) bool {
	s, err := Process(pid)
	return err == nil && !s.Ended()
}

// ListProcesses returns the folders of all processes below /proc, or of all threads below
// the folder task of a process. It returns none if dir itself is gone.
func ListProcesses(dir string) ([]string, error) {
	entries, err := os.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer entries.Close()

	names, err := entries.Readdirnames(-1)
	if err != nil && !vanished(err) {
		return nil, err
	}

	var dirs []string
	for _, name := range names {
		if name[0] >= '0' && name[0] <= '9' {
			dirs = append(dirs, filepath.Join(dir, name))
		}
	}
	return dirs, nil
}

// vanished reports whether reading below /proc failed because the process ended:
// the kernel says so in one way before a file is opened and in another after.
func vanished(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH)
}

// parse reads the text of a stat file.
func parse(text []byte) (ProcessStat, error) {
	const state, parent, group, start = 3, 4, 5, 22

	fields := StatFields(string(text))
	if len(fields) <= start || len(fields[state]) != 1 {
		return ProcessStat{}, fmt.Errorf("unreadable process status %q", text)
	}

	s := ProcessStat{State: fields[state][0]}
	var parentErr, groupErr, startErr error
	s.Parent, parentErr = strconv.Atoi(fields[parent])
	s.Group, groupErr = strconv.Atoi(fields[group])
	s.Start, startErr = strconv.ParseUint(fields[start], 10, 64)
	if err := errors.Join(parentErr, groupErr, startErr); err != nil {
		return ProcessStat{}, fmt.Errorf("unreadable process status %q: %w", text, err)
	}
	return s, nil
}
