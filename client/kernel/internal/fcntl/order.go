package fcntl

import (
	"slices"

	"lock_gulmd/client"
)

// followsRelease reports whether a request has to wait for an unlock or a close that the kernel handed out before it.
// One of the same owner in another file counts too: the lock servers would otherwise see a deadlock that has ended.
func (s *Server) followsRelease(r *request) bool {
	if r.op != opLock && r.op != opGet {
		return false
	}
	return slices.ContainsFunc(s.batch, func(u *request) bool {
		return u.op == opUnlock && !u.answered && u.number < r.number && u.fs == r.fs && (u.file == r.file || u.owner == r.owner)
	})
}

// advanceOrder finishes the closes whose waiters are gone, and starts the requests that no longer follow a release. It
// returns false if one of them has to wait for its file system.
func (s *Server) advanceOrder() bool {
	for _, r := range s.batch {
		if r.endsWaits && len(s.waitsBefore(r)) == 0 {
			s.answer(r, granted)
		}
	}
	behind, started := s.behind, true
	s.behind = nil
	for _, r := range behind {
		if s.followsRelease(r) && !r.answered {
			s.behind = append(s.behind, r)
		} else {
			s.start(r)
			started = started && len(s.fileSystem(r.fs).queue) == 0
		}
	}
	return started
}

// closeFile carries out a close, in the owner's turn.
//
// Before Linux 6.6 the same record also says that a process was killed while it waited. The kernel reports a real close
// only for an owner that holds a lock, and it does so again when the killed process exits. So a close ends the owner's
// waits if it holds nothing, and otherwise releases the locks and leaves the waits of other threads alone.
func (s *Server) closeFile(space *client.Lockspace, h *holding, r *request, done func()) {
	switch {
	case r.answered:
		done()
	case r.reportsKill(h):
		r.endsWaits = true
		s.abortAll(r)
		done()
	case len(s.waitsBefore(r)) > 0:
		s.checkSharedOpenFile(h, r, func() { s.attempt(space, h, r, done) })
	default:
		s.attempt(space, h, r, done)
	}
}

// reportsKill reports whether a close is about a killed waiter. h is nil if the owner has nothing in the file.
func (r *request) reportsKill(h *holding) bool {
	return r.closes() && !r.released && (h == nil || len(h.spans) == 0)
}

// checkSharedOpenFile covers the one kill that no second close follows: the owner is an open file that stays open in
// another process. The kernel then still lists its locks, which it does not after a real close.
// The check precedes the release, after which the list could show the next holder's lock.
func (s *Server) checkSharedOpenFile(h *holding, r *request, then func()) {
	held := heldSpans{h.file: h.spans}
	s.running.Go(func() {
		killed := s.ofOpenFile(held, r.pid)
		s.step(func() {
			if killed && !r.answered {
				s.abandonAll(r)
			}
			then()
		})
	})
}

// waitsBefore returns the requests of the same owner and file that have waited since before a close.
func (s *Server) waitsBefore(r *request) (found []*request) {
	for _, w := range s.waits {
		if w.claim() == r.claim() && w.number < r.number && !w.answered {
			found = append(found, w)
		}
	}
	return found
}
