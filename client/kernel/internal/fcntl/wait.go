package fcntl

import (
	"context"
	"errors"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
)

// waitState is what a request that waits has beside others.
type waitState struct {
	// withdraw withdraws it from the lock servers; nil while it is not there.
	withdraw context.CancelFunc
	// disturbed: what the owner holds in the file has changed meanwhile. Whether the lock servers have granted the
	// request before or after that is not known, so it is sent again.
	disturbed bool
	// partly: a part of the range was granted, or may have been.
	partly bool
	// aborted: the process was killed.
	aborted bool
	// by is the request that cancels this one.
	by *request
}

// await sends a request that waits to the lock servers. Of several parts, which are rare, each waits by itself.
func (s *Server) await(space *client.Lockspace, h *holding, r *request, parts ranges.List) {
	var ctx context.Context
	ctx, r.withdraw = context.WithCancel(s.ctx)
	r.disturbed = false
	h.waiting = append(h.waiting, r)
	s.running.Go(func() {
		err := s.waitFor(ctx, space, &r.record, h.rangeOf(parts[0]))
		s.step(func() { s.awaited(space, h, r, parts[1:], err) })
	})
}

// awaited takes the answer of the lock servers.
func (s *Server) awaited(space *client.Lockspace, h *holding, r *request, left ranges.List, err error) {
	r.withdraw()
	r.withdraw = nil
	r.partly = r.partly || err == nil || errors.Is(err, client.ErrLost)
	s.inTurn(h, func(done func()) {
		h.waiting = without(h.waiting, r)
		all := err == nil && !r.disturbed && len(left) == 0
		switch {
		case r.answered, r.aborted, r.by != nil && !all:
			s.abort(h, r)
			if h.doubtful { // see hasAbandoned
				s.settle(h)
			}
		case err == nil && r.disturbed:
			s.attempt(space, h, r, done)
			return
		case err == nil && !all:
			s.await(space, h, r, left)
		default:
			s.taken(space, h, r, r.partly, err, func() {
				if r.by != nil {
					s.answer(r.by, noEntry)
				}
				done()
			})
			return
		}
		done()
	})
}

// abort ends a request that waits. It may have been granted.
func (s *Server) abort(h *holding, r *request) {
	if r.partly {
		s.doubt(h)
	}
	s.answerCancel(r)
	s.answer(r, aborted)
}

// cancel withdraws a request that waits.
func (s *Server) cancel(r *request) {
	w := s.canceled(r)
	switch {
	case w == nil:
		s.answer(r, noEntry)
	case w.withdraw != nil:
		w.by = r
		w.withdraw()
	default:
		w.by = r
		s.abort(s.holdings[w.claim()], w)
	}
}

// canceled returns the request that another one cancels, nil if it has ended.
func (s *Server) canceled(r *request) *request {
	i := slices.IndexFunc(s.waits, func(w *request) bool { return w.by == r || w.by == nil && !w.answered && r.cancels(&w.record) })
	if i < 0 {
		return nil
	}
	return s.waits[i]
}

// answerCancel answers the request that cancels another one, which gets no answer then.
func (s *Server) answerCancel(w *request) {
	if w.by == nil || w.answered {
		return
	}
	s.requests.setOwner(w.by.place, w.number) // see restore
	s.answer(w.by, granted)
	w.answered = true
	s.forget(w)
}

// cancelAlone cancels a request that waits while the lock servers do not answer.
func (s *Server) cancelAlone(r *request) {
	w := s.canceled(r)
	if w == nil {
		s.answer(r, noEntry)
		return
	}
	w.by = r
	s.abandon(w)
}

// abandon ends a request that waits before the lock servers have confirmed its withdrawal. The owner is in doubt until then.
func (s *Server) abandon(w *request) {
	if w.withdraw != nil {
		w.withdraw()
	}
	w.partly = w.partly || w.sent
	s.abort(s.holdings[w.claim()], w)
}

// abandonAll abandons the waits of the killed process that a close reports.
func (s *Server) abandonAll(r *request) {
	for _, w := range s.waitsBefore(r) {
		s.abandon(w)
	}
}

// beginDowngrade records the grant of a wait that gives something up, after which it cannot be canceled.
func (s *Server) beginDowngrade(w *request) {
	reply := w.record
	reply.result = granted
	w.answered = true
	s.requests.answer(w.place, &reply)
	s.downgrades = append(s.downgrades, w)
}

// endDowngrade lets the process go on, if the request is a downgrade whose answer is still held back.
func (s *Server) endDowngrade(w *request) {
	if slices.Contains(s.downgrades, w) {
		s.downgrades = without(s.downgrades, w)
		s.deliver(w)
	}
}

// abortAll ends the waits of the killed process that a close reports.
func (s *Server) abortAll(r *request) {
	for _, w := range s.waitsBefore(r) {
		if w.withdraw != nil {
			w.aborted = true
			w.withdraw()
		} else {
			s.abort(s.holdings[w.claim()], w)
		}
	}
}

// forget removes a request that waits.
func (s *Server) forget(w *request) {
	s.waits = without(s.waits, w)
	s.requests.remove(w.place)
}

// restore goes on with the requests that the process before has left.
func (s *Server) restore() {
	all := s.requests.all()
	dropped := map[uint64]bool{} // canceled, but still there
	var open []*request
	for _, p := range all {
		r := s.requestAt(p.place, time.Now())
		r.answered, r.released = p.answered, r.closes() && p.owner != 0
		r.applied = r.op == opLock && p.owner != 0
		answer := decodeRecord(s.requests.bytes(p.place, answerAt))
		if p.answered && r.op == opCancel && answer.result == granted {
			dropped[p.owner] = true
		}
		if (!p.answered || r.waits()) && p.owner != 0 && r.op != opCancel {
			s.doubt(s.holding(r.claim(), p.owner, r.pid))
		}
		s.add(r)
		open = append(open, r)
	}
	for _, r := range open {
		switch {
		case r.waits() && dropped[r.number]:
			r.answered = true
			s.forget(r)
		case r.waits() && r.answered:
			s.deliver(r)
		case !r.valid():
			s.answer(r, noLock)
		}
	}
	if len(open) > 0 {
		s.cfg.Log.Info("fcntl requests of the earlier node daemon are finished now")
	}
	for _, r := range open {
		s.start(r)
	}
}
