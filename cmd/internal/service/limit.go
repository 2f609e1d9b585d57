package service

import (
	"fmt"
	"os"
	"strconv"
	"time"
)

const (
	// readLimit is how long a daemon with work to continue waits for its files. No heartbeat is sent meanwhile.
	readLimit = time.Second
	// readSteps divides that time, so that a stall of the whole machine uses up only one step.
	readSteps = 10
	// slowEnv has the process ID once a read has taken too long. It shortens later waits, also after the exec of ProtectFromReclaim.
	slowEnv = "_GULM_SLOW_FILES"
)

// InTime returns the result of read, or false if that blocks, as on a FIFO or a disk that hangs. read is then abandoned.
func InTime[T any](read func() T) (result T, ok bool) {
	done := make(chan T, 1)
	go func() { done <- read() }()
	steps, pid := readSteps, strconv.Itoa(os.Getpid())
	if os.Getenv(slowEnv) == pid {
		steps = 2
	}
	for range steps {
		select {
		case result = <-done:
			return result, true
		case <-time.After(readLimit / readSteps):
		}
	}
	_ = os.Setenv(slowEnv, pid)
	return result, false
}

// SlowFault is the fault to report after InTime has given up on these files. It names one that is no regular file, if it can.
func SlowFault(first string, others ...string) string {
	odd, _ := InTime(func() string {
		for _, path := range append([]string{first}, others...) {
			if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
				return path
			}
		}
		return ""
	})
	if odd != "" {
		return fmt.Sprintf("%s cannot be read within %v: it is not a regular file", odd, readLimit)
	}
	return fmt.Sprintf("%s, or a file or user that it names, cannot be read within %v", first, readLimit)
}
