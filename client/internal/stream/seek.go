package stream

import (
	"context"
	"sync"
	"time"

	"lock_gulmd/client/internal/route"
	"lock_gulmd/proto/timing"
)

// detourMin and detourMax bound the pauses between two attempts of a node with a forwarded stream to reach the master itself.
const (
	detourMin = time.Second
	detourMax = time.Minute
)

// seek returns a link that promises more than the stream's, or false when ctx ends.
func (r *runner) seek(ctx context.Context, s *stream) (route.Link, bool) {
	if r.Local { // the node daemon ends streams whose server is silent
		<-ctx.Done()
	}
	for ctx.Err() == nil {
		var w route.Way
		if s.isOverdue() {
			w = r.seekAnswer(ctx, s)
		} else {
			s.untilOverdue(ctx, func(ctx context.Context) { w = r.seekDirectWay(ctx, s) })
		}
		if w.Addr == "" || ctx.Err() != nil {
			continue
		}
		if link, err := r.search.Take(w); err == nil {
			return link, true
		}
	}
	return route.Link{}, false
}

// seekAnswer searches while the stream is overdue. A late stream yields to a better way, and a silent one to any, also to a new
// connection to the same server. Without either the way has no address.
func (r *runner) seekAnswer(ctx context.Context, s *stream) route.Way {
	var newest route.Way
	s.hurry()
	for ctx.Err() == nil && s.isOverdue() {
		if newest.Addr != "" && s.silence.isOver() {
			return newest
		}
		isBetter := false
		s.untilOverdue(ctx, func(ctx context.Context) {
			wasSilent, began := s.silence.isOver(), time.Now()
			r.limitPatience()
			w, err := r.search.FindAround(ctx, &r.route, s.Addr)
			if err == nil && r.mayHelp(w) {
				newest, isBetter = w, wasSilent || r.isBetter(w, s.Way)
			} else if wasSilent && ctx.Err() == nil {
				r.report(err)
			}
			if !isBetter {
				timing.Sleep(ctx, s.retry.Answer-time.Since(began))
			}
		})
		if isBetter && s.isOverdue() {
			return newest
		}
	}
	return route.Way{}
}

// mayHelp is false for a standby to which the master has become just as slow, since the change would only cost heartbeats.
func (r *runner) mayHelp(w route.Way) bool {
	if !w.Forwards || r.search.CanForward(w.Addr) {
		return true
	}
	alwaysSlow := r.Servers.Latency() > r.Servers.Retry().Hold // no standby's check can succeed in time
	// A heartbeat interval and three of the longest round trips have passed, so the present way is more than slow. With few
	// allowed misses the locks would be lost by then.
	isCut := r.Live.Age() > min(r.Live.Beat+r.Servers.Expiry()/2, r.Live.Deadlines().Lost-r.Servers.Expiry()/12)
	return alwaysSlow || isCut
}

// isBetter reports whether the newest round has found another master, or a way around a server that does not answer or cannot forward.
func (r *runner) isBetter(found, present route.Way) bool {
	switch {
	case found.Addr == present.Addr:
		return false
	case !present.Forwards:
		return true
	case found.Forwards && r.search.CanForward(found.Addr):
		return !r.search.CanForward(present.Addr) // else the master is slow, through any standby
	case found.Forwards:
		return !r.search.Answered(present.Addr)
	}
	return r.search.IsMaster(found.Addr)
}

// seekDirectWay is for a stream that is not overdue. If a standby forwards it, the result is the direct way to the master as soon as
// that answers. The way has no address when ctx ends.
func (r *runner) seekDirectWay(ctx context.Context, s *stream) route.Way {
	for s == r.present {
		s.hurries.Store(false)
		r.search.Suspend()
		if s.first.GetAttached().GetForwardedBy() == "" || !r.detour.Wait(ctx) {
			break
		}
		s.hurry()
		w, err := r.search.Find(ctx, route.Round{Avoid: s.Addr, Limit: s.retry.Slow, Rest: s.retry.Slow})
		if err == nil && !w.Forwards && r.isBetter(w, s.Way) {
			return w
		}
	}
	<-ctx.Done()
	return route.Way{}
}

// isOverdue reports whether the stream is late or silent.
func (s *stream) isOverdue() bool { return s.answers.isOver() || s.silence.isOver() }

// untilOverdue calls f with a context that also ends when the stream becomes late or silent.
func (s *stream) untilOverdue(ctx context.Context, f func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		select {
		case <-s.overdue:
			cancel()
		case <-ctx.Done():
		}
	})
	f(ctx)
}
