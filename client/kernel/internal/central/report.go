package central

import (
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/kernel/internal/rangestate"
)

// This file makes local locks known to the servers.

// beginReports takes BeginShare or BeginReturn. The event fails, and the locks stay local, unless they can be noted.
func (s *Space) beginReports(d *delegation, e rangestate.Event, locks []*kernelLock) {
	for _, k := range locks { // a full file system refuses only the first write to a page
		if err := s.present.set(k.number, gone); err != nil {
			s.log.Error("lock of the kernel is not noted", "resource", k.name, "err", err)
			s.failStep(d, e)
			return
		}
	}
	s.step(d, e)
}

// reportLocks reports local locks, after firstReturning is noted.
func (s *Space) reportLocks(d *delegation, locks []*kernelLock) {
	for _, k := range locks { // with a system call between them, the requests would spread over many log entries
		s.noteReport(k)
	}
	for _, k := range locks {
		s.report(d, k, d.values[k])
		s.byLock[k.lock] = k
		delete(d.locks, k.name)
	}
}

// noteReport notes a lock before its report, unless it is noted already.
func (s *Space) noteReport(k *kernelLock) {
	k.in = nil
	if k.noted == gone {
		s.noteWriter(k)
	}
}

// report makes a local lock one of the servers.
func (s *Space) report(d *delegation, k *kernelLock, value []byte) {
	x := locks.InodeLock{Number: s.ofServers(k.number), Name: k.name, Mode: locks.Mode(k.held), Value: value, ValueInvalid: k.invalid}
	if k.noted == gone {
		s.failStep(d, rangestate.ReportSent)
	} else {
		s.step(d, rangestate.ReportSent)
	}
	s.reporting++
	round := s.round
	k.lock = s.locks.Report(x, func(err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case s.isOver() || s.round != round:
		case err != nil:
			s.log.Error("lock of the kernel is not reported, keeping the delegation of its inode", "resource", k.name, "err", err)
		default:
			s.reporting--
			s.drive(d, rangestate.ReportAnswered)
		}
	})
}
