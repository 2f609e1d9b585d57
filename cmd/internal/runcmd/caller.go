package runcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

// exitPeriod is how often a coprocess looks whether its caller has exited.
const exitPeriod = 50 * time.Millisecond

// caller is the PID of the process that has started a coprocess.
type caller int

// name returns the name that ps shows.
func (c caller) name() string {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", c)) // only for display
	return strings.TrimSpace(string(name))
}

// isWrapper reports whether the process only passes its own input on, as sh -c, sudo and timeout do. A terminal is no program's pipe.
func (c caller) isWrapper() bool {
	input := jobtree.StreamID(os.Getpid(), 0)
	_, noTerminal := unix.IoctlGetWinsize(0, unix.TIOCGWINSZ)
	return input != "" && input == jobtree.StreamID(int(c), 0) && noTerminal != nil
}

// checkDirect rejects a wrapper, which the node daemon would track and kill in place of the program that does the work.
func (c caller) checkDirect() error {
	if !c.isWrapper() {
		return nil
	}
	return line.Usage("--coprocess shares its standard input with its parent %s[%d], which looks like a wrapper: "+
		"let the process that does the work start the coprocess directly, with a pipe (in a shell, use exec)", text.EscapeLine(c.name()), c)
}

func (c caller) hasExited() bool { return os.Getppid() != int(c) }

// awaitExit reports whether the process exits before ctx ends.
func (c caller) awaitExit(ctx context.Context) bool {
	for !c.hasExited() {
		if !timing.Sleep(ctx, exitPeriod) {
			return c.hasExited()
		}
	}
	return true
}

// isLiving reports whether the process is known to continue. The kernel closes the pipes of a dying process before its children get
// another parent, and other files can delay that for any time.
func (c caller) isLiving() bool {
	for !c.hasExited() {
		if continues, err := c.hasLivingThread(); continues || !jobtree.IsTransient(err) {
			return continues && !c.hasExited()
		}
		time.Sleep(exitPeriod)
	}
	return false
}

// hasLivingThread returns with false the errors of the calls that have failed.
func (c caller) hasLivingThread() (bool, error) {
	const flagsField, exitingFlag = 9, 0x4 // PF_EXITING in proc_pid_stat(5)
	dir := fmt.Sprintf("/proc/%d/task", c)
	threads, failed := os.ReadDir(dir)
	for _, thread := range threads {
		stat, err := os.ReadFile(filepath.Join(dir, thread.Name(), "stat"))
		failed = errors.Join(failed, err)
		if fields := host.StatFields(string(stat)); len(fields) > flagsField {
			if flags, err := strconv.ParseUint(fields[flagsField], 10, 64); err == nil && flags&exitingFlag == 0 {
				return true, nil
			}
		}
	}
	return false, failed
}
