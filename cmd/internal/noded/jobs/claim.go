package jobs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/names"
)

// Claim ties a job to sessions: its processes keep their locks, and are ended at their deadlines.
type Claim struct {
	// ID is random, and names the claim's file.
	ID string `json:"id"`
	// Logins name the session that has made the claim, and then those of its enclosing runs.
	Logins []string `json:"logins,omitempty"`
	// Session is that of the node daemon, on which they depend. It is 0 if that is not known.
	Session uint64 `json:"node_session,omitempty"`
	// Owner has logged in, UID is its user, and ConfinedTo its jobtree.User.Lockspace.
	Owner      jobtree.Process `json:"owner"`
	UID        int             `json:"uid"`
	ConfinedTo string          `json:"confined_to,omitempty"`
	// OfParent: its kind is Parent or Caller. OfProgram: it is Program. Either continues without the lock after a release.
	OfParent  bool `json:"of_parent,omitempty"`
	OfProgram bool `json:"of_program,omitempty"`
	// Moved: the command starts outside the job's cgroup.
	Moved bool `json:"moved,omitempty"`

	joblife.Terms
	// Waiting: the session has had no grant, so the terms do not apply yet.
	Waiting bool `json:"waiting,omitempty"`
	// Patient: it is for the function of a run, which learns of a loss by its context. So only the lease ends it, and not once it has returned.
	Patient bool `json:"patient,omitempty"`
	// Left: the owner has logged out, so any process with the lock descriptor belongs to the job.
	Left bool `json:"left,omitempty"`
	// Condemned: the job is being ended for this claim.
	Condemned bool `json:"condemned,omitempty"`

	// Lockspace and Lock are for messages, and Stderr is a proc.NoticeTarget.Stream.
	Lockspace []byte `json:"lockspace,omitempty"`
	Lock      []byte `json:"lock,omitempty"`
	Stderr    string `json:"stderr,omitempty"`
}

// IsLeased reports whether only a kill keeps the job from overlapping with the next holder.
func (c *Claim) IsLeased() bool { return c.Kill != 0 }

// isShared reports whether the job can have other claims, and outlive this one.
func (c *Claim) isShared() bool { return c.OfParent || c.OfProgram }

// sharedID names the job of all shared claims for a process.
func sharedID(tree *jobtree.Tree) string {
	id := fmt.Sprintf("of-%d-%d", tree.Root.PID, tree.Root.Started)
	if tree.Only {
		return id + "-only"
	}
	return id
}

// Descriptor returns how the path of a session's lock descriptor ends.
func Descriptor(login string) string { return "/" + names.FamilyDir + "/" + login }

// IsInherited reports whether a process has the lock descriptor of a session open. Unknown counts as yes.
func IsInherited(runDir, login string) bool {
	f, err := os.Open(runDir + Descriptor(login))
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	defer f.Close()
	return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil
}

// isInFunction reports whether a program has locked names.FunctionByte of its file.
func isInFunction(runDir, login string) (bool, error) {
	f, err := os.Open(runDir + Descriptor(login))
	if err != nil {
		return false, err
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: names.FunctionByte, Len: 1}
	err = unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock)
	return err == nil && lock.Type != unix.F_UNLCK, err
}

// ReadNote returns the logout that a program has noted, "" for none. After an error another attempt may find one.
func ReadNote(runDir, login string) (string, error) {
	path := filepath.Join(runDir, names.FamilyDir, login)
	var content []byte
	info, err := os.Stat(path)
	if err == nil && info.Size() > 0 { // the usual case takes one system call
		content, err = host.ReadFile(path, host.MaxLine)
	}
	if jobtree.IsTransient(err) {
		return "", err
	}
	if note := string(content); note == names.LogoutNote || note == names.NoHoldNote {
		return note, nil
	}
	return "", nil
}
