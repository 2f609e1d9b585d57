package dlm

import (
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

// A start takes the changes of the members out of configfs, and leaves them for the lockspace's kernel thread. The next start discards
// them if the thread has not run in between. Any kernel then takes a member that has joined again for the former one. Since Linux 6.18
// it also loses the removed members, and fails every later recovery.
//
// The changes cannot be repeated on suspicion: a member that is replaced once too often loses its locks. So a stop is complete only
// when the thread is done with the start before it. A stopped thread needs no other node for that.

const (
	// unreadLimit ends the wait although the log shows no end of the recovery: the write to control also succeeds if the start fails.
	unreadLimit = time.Minute
	// unknownLimit is the time that the thread gets if the log cannot tell.
	unknownLimit = 2 * time.Second
)

// unreadStart is a start that the kernel's thread may not have read.
type unreadStart struct {
	// After is the number of the newest recovery in the kernel's log before the start, empty if there was none.
	After string `json:"after,omitempty"`
	// Written: the write to control has returned. Otherwise the kernel may not have been started at all.
	Written bool `json:"written,omitempty"`
}

// newestRecovery returns the zero value if the kernel's log cannot tell.
func (s *space) newestRecovery() loggedRecovery {
	return recoveryInLog(s.recoveryLog(), s.name)
}

// awaitRead returns when the thread of a stopped kernel is done with the last start.
func (s *space) awaitRead() error {
	s.mu.Lock()
	start := s.note.Unread
	s.mu.Unlock()
	if start == nil {
		return nil
	}
	wait := spaceWait(machine.WaitKernelLockspace, s.name, causeThread)
	defer s.Waits.Clear(wait)
	for began := time.Now(); ; {
		waited, newest := time.Since(began), s.newestRecovery()
		isLogged := newest.number != ""
		if isLogged && newest.number != start.After && newest.outcome != underWay {
			return s.noteProgress(membersDone) // other lockspaces may wait for the entries of the removed members
		}
		limit := unknownLimit
		if isLogged && start.Written {
			limit = unreadLimit
		}
		if waited >= limit {
			s.Log.Warn("kernel has not logged the end of a stopped recovery, continuing", "lockspace", s.name, "dur", waited)
			return nil
		}
		if waited >= retryPause {
			s.Waits.Set(wait, "the kernel thread dlm_recoverd has not finished the previous change of members")
		}
		if !timing.Sleep(s.ctx, enterPause) {
			return s.ctx.Err()
		}
	}
}
