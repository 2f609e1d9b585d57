package stream

import (
	"context"
	"errors"
	"time"

	"lock_gulmd/client/internal/route"
)

// runner is the state of Keeper.Run.
type runner struct {
	*Keeper
	search *route.Search
	route  route.Route
	pause  route.Pauses
	// detour is the pause before a node with a forwarded stream tries to reach the master itself.
	detour route.Pauses
	// present was attached, and successor is to replace it. Either may be nil. While there are both, present is on hold.
	present, successor *stream
	// logged is the newest refusal in the log.
	logged string
}

// Run keeps a stream to the master until ctx ends or the servers have ended the session. It takes over the link of the login.
//
// No timeout ends an attached stream. It may be only slow, and new connections may be slower or impossible. A timeout starts the
// search for a successor, and the stream ends when that is attached.
func (k *Keeper) Run(ctx context.Context, login route.Link) {
	retry := k.Servers.Retry()
	r := &runner{
		Keeper: k, search: k.Servers.NewSearch(), route: route.Route{Expiry: k.Servers.Expiry()},
		pause: route.Pauses{Min: retry.PauseMin, Max: retry.PauseMax}, detour: route.Pauses{Min: detourMin, Max: detourMax},
	}
	defer r.close()
	r.begin(ctx, login)
	for {
		pauses, err := r.step(ctx)
		if EndsSession(err) || (k.Local && errors.Is(err, errOldServer)) {
			k.Session.Expire(err)
			return
		}
		if ctx.Err() != nil {
			return
		}
		r.report(err)
		if pauses {
			r.pause.Wait(ctx)
		}
	}
}

// step waits for the next change of the streams. It returns whether the next attempt should wait, and what has failed, if anything.
func (r *runner) step(ctx context.Context) (pauses bool, err error) {
	r.route.Expiry = r.Servers.Expiry() // it may have been raised
	switch {
	case r.successor != nil:
		return r.awaitAttach(ctx)
	case r.present != nil:
		if link, found := r.seek(r.present.ctx, r.present); found {
			r.begin(ctx, link)
			return false, nil
		}
		return r.afterPresent()
	case !r.Health.WaitHealthy(ctx):
		return false, ctx.Err()
	}
	r.limitPatience()
	link, err := r.search.Choose(ctx, &r.route)
	if err != nil {
		return true, err
	}
	r.begin(ctx, link)
	return false, nil
}

// limitPatience takes back the timeouts that were extended for overloaded servers, while they could cost the locks.
func (r *runner) limitPatience() {
	if r.Live.Check() == nil {
		r.route.Timeouts = 0
	}
}

// begin starts to attach a successor.
func (r *runner) begin(ctx context.Context, link route.Link) {
	r.limitPatience()
	if r.present != nil {
		r.present.hold()
	}
	r.successor = r.open(ctx, link, &r.route)
	if r.present != nil {
		r.present.successor.Store(r.successor)
	}
}

// awaitAttach waits until the successor is attached, has failed, or is overtaken by a better way, or until the present stream ends.
func (r *runner) awaitAttach(ctx context.Context) (pauses bool, err error) {
	s := r.successor
	waiting, stop := context.WithCancel(s.attaching)
	defer stop()
	if r.present != nil {
		defer context.AfterFunc(r.present.ctx, stop)()
		// Its results must not be held for long.
		defer time.AfterFunc(s.retry.Slow, func() { s.cancel(errNotAttached) }).Stop()
	}
	link, found := r.seek(waiting, s)
	if !found && s.attaching.Err() == nil {
		_, err := r.afterPresent()
		return false, err
	}

	r.successor = nil
	if !found && s.awaitAttached() {
		r.discard(r.present, errReplaced)
		r.present = s
		s.start()
		return false, nil
	}

	if found {
		r.discard(s, errReplaced)
	} else {
		pauses, err = r.afterEnd(s)
	}
	if r.present != nil {
		r.present.release()
		pauses = !found
	}
	if found {
		r.begin(ctx, link)
	}
	return pauses, err
}

// afterPresent is afterEnd for the present stream.
func (r *runner) afterPresent() (pauses bool, err error) {
	ended := r.present
	r.present = nil
	return r.afterEnd(ended)
}

// afterEnd prepares the next attempt after a stream has ended by itself.
func (r *runner) afterEnd(s *stream) (pauses bool, err error) {
	err = r.finish(s)
	r.search.Keep(s.Link)
	r.Servers.AfterFailure(&r.route, s.Way, err)
	// The servers, and the node daemon, wait for the next master themselves.
	serversWait := s.useful && time.Since(s.began) > s.retry.PauseMax
	return !r.route.Redirected && !serversWait, err
}

// discard ends a stream, if there is one, and closes its connection.
func (r *runner) discard(s *stream, why error) {
	if s != nil {
		s.cancel(why)
		_ = r.finish(s) // the caller has decided what follows
		r.search.Drop(s.Link)
	}
}

// finish waits for a stream that is ending, and returns why it has ended.
func (r *runner) finish(s *stream) error {
	err := s.wait()
	lasted := time.Since(s.began) > detourMax
	if s.useful {
		r.pause.Reset()
		r.route.Redirects = 0
	}
	if s.silence.isOver() && !lasted {
		r.route.Timeouts++
	} else if s.useful {
		r.route.Timeouts = 0
	}
	if lasted && !s.Forwards {
		r.detour.Reset()
	}
	return err
}

// report records why an attempt has failed.
func (r *runner) report(err error) {
	if err == nil {
		return
	}
	r.Live.SetStreamError(err)
	if !route.IsTemporary(err) && err.Error() != r.logged { // once, not after every attempt
		r.logged = err.Error()
		r.Log.Warn("master refuses the stream", "err", err)
	}
}

func (r *runner) close() {
	r.discard(r.successor, context.Canceled)
	r.discard(r.present, context.Canceled)
	r.search.Reset()
}
