package fcntl

import (
	"context"
	"errors"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
)

func (s *Server) fileSystem(id uint32) *fileSystem {
	f := s.fileSystems[id]
	if f == nil {
		f = &fileSystem{id: id, mount: s.mounts[id]}
		s.fileSystems[id] = f
	}
	return f
}

// lose gives up the lockspace of a file system until the next attempt.
func (s *Server) lose(f *fileSystem) { f.space, f.retry = nil, time.Now().Add(retryPeriod) }

// advanceQueue starts the requests in the queue of a file system. It returns false if another attempt is needed.
func (s *Server) advanceQueue(f *fileSystem) bool {
	if len(f.queue) == 0 && f.doubtful == 0 && !f.earlier {
		return true
	}
	if f.refused {
		s.expireQueue(f)
	}
	if time.Now().Before(f.retry) || !s.findSpace(f) {
		return false
	}
	if f.doubtful == 0 {
		s.releaseEarlier(f)
		queue := f.queue
		f.queue = nil
		for _, r := range queue {
			s.start(r)
		}
	}
	return true
}

// expireQueue ends the requests that have been in the queue for Config.Timeout, except those that wait. The lock servers are
// not silent while they refuse to settle an owner, and it may take one of these unlocks to make room for that.
func (s *Server) expireQueue(f *fileSystem) {
	for _, r := range f.queue {
		if !r.answered && !r.waits() && time.Since(r.began) >= s.cfg.Timeout {
			s.giveUp(r)
		}
	}
	f.queue = slices.DeleteFunc(f.queue, func(r *request) bool { return r.answered })
}

// findSpace finds the lockspace of a file system. A new one is told what is in doubt.
func (s *Server) findSpace(f *fileSystem) bool {
	space, ok := s.cfg.Spaces.ByID(f.id)
	if ok && f.space == space { // each mount has a lockspace of its own
		return true
	}
	if mounted := s.followMount(f); !mounted || !ok {
		s.lose(f)
		return false
	}
	f.space, f.joined, f.earlier = space, true, true
	if err := s.held.add(f.used()); err != nil {
		s.cfg.Log.Error("the next node daemon will not know which file systems were used", "err", err)
	}
	for _, h := range s.holdings {
		if h.fs == f.id && h.doubtful {
			s.settle(h)
		}
	}
	return true
}

// start carries a request out, unless it has to wait for its file system.
func (s *Server) start(r *request) {
	f := s.fileSystem(r.fs)
	switch {
	case r.answered:
	case !s.findSpace(f), f.doubtful > 0, len(f.queue) > 0:
		f.queue = append(f.queue, r)
	case s.followsRelease(r):
		s.behind = append(s.behind, r)
	case r.op == opLock, r.op == opUnlock:
		s.change(f, r)
	case r.op == opGet:
		s.test(f, r)
	default:
		s.cancel(r)
	}
}

// change locks or unlocks a range. What gives something up comes last, since it cannot be undone.
func (s *Server) change(f *fileSystem, r *request) {
	if err := s.prepareRecord(f); err != nil && r.op == opLock && !s.isDecided(r) {
		s.cfg.Log.Error("fcntl lock refused", "err", err)
		s.answer(r, noLock)
		return
	}
	h := s.holding(r.claim(), 0, r.pid)
	space := f.space // f may lose it before the turn comes
	s.inTurn(h, func(done func()) {
		if r.closes() {
			s.closeFile(space, h, r, done)
		} else {
			s.attempt(space, h, r, done)
		}
	})
}

// prepareRecord makes sure that the next process will know a lock that is about to be taken.
func (s *Server) prepareRecord(f *fileSystem) error {
	if err := s.recordMount(f); err != nil {
		return err
	}
	return s.held.reserve()
}

// isDecided reports whether the lock servers have allowed a lock request, and the record has its result. Its caller must get
// the lock: after a failure it would rely on what it held before.
func (s *Server) isDecided(r *request) bool {
	h := s.holdings[r.claim()]
	return r.applied && h != nil && len(h.spans.Missing(r.span())) == 0 && !h.spans.Weakens(r.span())
}

// attempt sends a request to the lock servers.
func (s *Server) attempt(space *client.Lockspace, h *holding, r *request, done func()) {
	if r.answered {
		done()
		return
	}
	s.requests.setOwner(r.place, h.number)
	r.sent = true
	parts := h.spans.Missing(r.span())
	repeats := r.op == opLock && len(parts) == 0 && !h.spans.Weakens(r.span())
	if repeats && !r.applied && space.Node().State() != client.StateSafe { // the node may have lost what it holds
		parts = ranges.List{r.span()}
	}
	if len(parts) == 1 && client.Internal().Kernel(space).RangeLockLocal(h.name(), h.rangeOf(parts[0])) {
		s.taken(space, h, r, true, nil, done)
		return
	}
	if r.waits() && len(parts) > 0 {
		s.await(space, h, r, parts)
		done()
		return
	}
	s.take(space, h, parts, func(left int, err error) {
		s.taken(space, h, r, left < len(parts) || errors.Is(err, client.ErrLost), err, done)
	})
}

// take requests parts of a range, one after the other. left is how many of them were not granted.
func (s *Server) take(space *client.Lockspace, h *holding, parts ranges.List, then func(left int, err error)) {
	if len(parts) == 0 {
		then(0, nil)
		return
	}
	h.disturb()
	s.call(func(ctx context.Context) error {
		return s.refusals.try(ctx, space, h.claim, h.rangeOf(parts[0]))
	}, func(err error) {
		if err != nil {
			then(len(parts), err)
			return
		}
		s.take(space, h, parts[1:], then)
	})
}

// taken ends a request when all that had to be taken was granted, or something was refused. partly: something was
// granted, or may have been.
func (s *Server) taken(space *client.Lockspace, h *holding, r *request, partly bool, err error, done func()) {
	switch {
	case err != nil || r.answered:
		if partly {
			s.doubt(h)
		}
		s.answer(r, resultOf(err))
	case h.spans.Weakens(r.span()):
		s.set(h, r.span())
		r.applied = true
		if r.waits() {
			s.beginDowngrade(r)
		}
		if r.op == opUnlock && client.Internal().Kernel(space).RangeUnlockLocal(h.name(), h.rangeOf(r.span())) {
			s.answer(r, granted)
			break
		}
		s.tell(space, h, r.span(), func(err error) {
			if err != nil {
				s.doubt(h)
			}
			s.endDowngrade(r)
			s.answer(r, granted)
			done()
		})
		return
	default:
		s.set(h, r.span())
		s.answer(r, granted)
	}
	done()
}

// test finds a lock of another owner that conflicts.
func (s *Server) test(f *fileSystem, r *request) {
	c := r.claim()
	h := holding{claim: c} // 0 is the number of no owner
	if known := s.holdings[c]; known != nil {
		h.number = known.number
	}
	var found []client.RangeConflict
	space := f.space
	s.call(func(ctx context.Context) (err error) {
		found, err = s.refusals.test(ctx, space, c, h.rangeOf(r.span()))
		return err
	}, func(err error) {
		reply := r.record
		reply.result = resultOf(err)
		if err == nil && len(found) > 0 {
			reply.setConflict(&found[0], space.Node().Session(), s.cfg.Spaces.Node())
		}
		s.answerWith(r, &reply)
	})
}

// endBatch ends the requests that the lock servers have not answered in time.
func (s *Server) endBatch() {
	if s.failing.IsZero() {
		s.failing = time.Now()
		s.cfg.Log.Warn("fcntl requests end without the lock servers, which do not answer", "dur", s.cfg.Timeout)
	}
	for _, w := range slices.Clone(s.downgrades) {
		s.doubt(s.holdings[w.claim()])
		s.endDowngrade(w)
	}
	for _, r := range s.batch {
		if !r.answered {
			s.giveUp(r)
		}
	}
}

// answering notes that the lock servers answer.
func (s *Server) answering() {
	if !s.failing.IsZero() {
		s.cfg.Log.Info("lock servers answer fcntl requests again", "dur", time.Since(s.failing))
		s.failing = time.Time{}
	}
}

// onlyGivesUp reports whether a request takes nothing: it is an unlock, or weakens what the lock servers have confirmed
// to this process. h is nil if the owner has nothing in the file.
func (r *request) onlyGivesUp(h *holding) bool {
	if r.op != opLock {
		return r.op == opUnlock
	}
	return h != nil && !h.restored && len(h.spans.Missing(r.span())) == 0 && h.spans.Weakens(r.span())
}

// giveUp ends a request without the lock servers. It grants nothing that they have not granted.
func (s *Server) giveUp(r *request) {
	h := s.holdings[r.claim()]
	switch {
	case r.op == opCancel:
		s.cancelAlone(r)
	case !r.onlyGivesUp(h) && !s.isDecided(r):
		if r.sent {
			s.doubt(h)
		}
		s.answer(r, noLock)
	case r.endsWaits || !r.sent && r.reportsKill(h): // one that is sent has emptied h itself
		s.abandonAll(r)
		s.answer(r, granted)
	default: // the kernel holds less from now on
		if h != nil {
			s.requests.setOwner(r.place, h.number) // see released
			s.doubt(h)
			s.set(h, r.span())
		}
		s.answer(r, granted)
	}
}
