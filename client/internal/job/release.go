package job

import (
	"context"
	"os/exec"
	"slices"
	"time"

	"lock_gulmd/client/internal/route"
	"lock_gulmd/proto/gulmerr"
)

// This file keeps Unlock and Logout from releasing a lock beside processes that were started under it.

// searchTimeout ends the wait for a search that finds no process but proves nothing, which happens on a busy host without cgroups.
const searchTimeout = 10 * time.Second

var errKept = gulmerr.New(gulmerr.ErrBusy, "processes of the job still run under the lock: wait for them, or return from the function of RunLocked")

// CheckUnlock is CheckLogout if l is the lock of a job.
func (s *Session) CheckUnlock(l Lock) error {
	if j := s.current.Load(); j == nil || j.lock != l {
		return nil
	}
	return s.CheckLogout()
}

// CheckLogout returns ErrBusy unless the processes of all commands under the lock of the session's job have exited. It waits a moment
// for those that are exiting.
func (s *Session) CheckLogout() error {
	j := s.current.Load()
	if j == nil || !j.lock.Held() {
		return nil
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), searchTimeout)
	defer cancel()
	pause := route.Pauses{Min: time.Millisecond, Max: killAnswer}
	isOverdue := false
	mayRun := func(c *command) bool {
		isLate := time.Since(began) > reapTimeout // first, since the search takes time
		keepers, done := c.keepers()
		isOverdue = isLate && len(keepers) > 0
		return !done
	}
	for slices.ContainsFunc(j.commands(), mayRun) {
		if isOverdue || !pause.Wait(ctx) {
			return errKept
		}
	}
	return nil
}

// Inherit implements client.Node.Inherit.
func (s *Session) Inherit(cmd *exec.Cmd) {
	s.inherited.Store(true)
	s.Family.Inherit(cmd)
}

// leaveToFamily makes the node daemon delay the logout until the jobs have ended, and no other process has the lock descriptor.
func (s *Session) leaveToFamily() {
	s.awaited.Store(true)
	_ = s.Family.File().Close()
}
