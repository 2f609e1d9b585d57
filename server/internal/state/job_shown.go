package state

import (
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// IsJob reports whether the locks of a session in a lockspace are shown as those of jobs. entry is their retained entry, 0 for none.
// As in Jobs, every session counts in the default lockspace.
func (s *State) IsJob(session lock.Session, entry, lockspace uint32) bool {
	if x, _ := s.members.Session(uint64(session)); x.Job != member.JobWaitUnknown {
		return true
	}
	if e := s.retained.Get(entry); e != nil && e.Until == retained.Hold {
		return true
	}
	return s.locks.Space(lockspace).Name == jobsLockspace
}
