package job

import (
	"context"
	"encoding/hex"
	"os/exec"
	"time"

	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// This file keeps Unlock and Logout from releasing a lock beside processes that were started under it.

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
	ctx, cancel := context.WithTimeout(context.Background(), reapTimeout)
	defer cancel()
	for pause := (route.Pauses{Min: time.Millisecond, Max: killAnswer}); j.hasProcesses(); {
		if !pause.Wait(ctx) && j.hasProcesses() {
			return errKept
		}
	}
	return nil
}

// hasProcesses reports whether a process of a command may still run. A command that has not started in its cgroup can leave orphans
// that only the lock descriptor shows.
func (j *Jobs) hasProcesses() (has bool) {
	var descriptors []jobtree.Descriptor
	for _, c := range j.commands() {
		if !c.isDone() {
			return true
		}
		if c.cgroup == nil && !c.jobs.Only {
			suffix := "/" + names.FamilyDir + "/" + hex.EncodeToString(c.jobs.session.LoginID)
			descriptors = append(descriptors, jobtree.Descriptor{Suffix: suffix, Found: func(jobtree.Named) { has = true }})
		}
	}
	if len(descriptors) > 0 {
		jobtree.FindHolders(descriptors)
	}
	return has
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
