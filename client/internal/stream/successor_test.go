//go:build e2e

package stream

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// withRunner has a present stream that works, and a link to a server that never answers.
func withRunner(t *testing.T, test func(t *testing.T, r *runner, session *recorder, hanging route.Link)) {
	withStream(t, func(t *testing.T, s *stream, session *recorder) {
		k := s.keeper
		k.Servers = route.New(&route.Config{
			Log:    slog.New(slog.DiscardHandler),
			Dialer: func(ctx context.Context, _ string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() },
		})
		k.Servers.SetExpiry(6 * time.Second)
		k.Local = true // no search
		k.Health = live.NewHealth(slog.New(slog.DiscardHandler), k.Live, k.Cut)
		s.answers, s.began = newSilenceTimer(time.Hour, func() {}), time.Now()
		defer s.answers.stop()
		s.answerBeat(t, 1)
		r := &runner{Keeper: k, search: k.Servers.NewSearch(), present: s}
		defer r.close()
		var err error
		s.Link, err = r.search.Take(route.Way{Addr: "127.0.0.1:40040"})
		checktest.Err(t, err, nil)
		hanging, err := r.search.Take(route.Way{Addr: "127.0.0.2:40040"})
		checktest.Err(t, err, nil)
		defer hanging.Conn.Close()
		test(t, r, session, hanging)
	})
}

func TestSuccessor_HoldsResultsUntilItIsGivenUp(t *testing.T) {
	withRunner(t, func(t *testing.T, r *runner, session *recorder, hanging route.Link) {
		r.begin(t.Context(), hanging)
		r.present.answerBeat(t, 2)
		session.want(t, 1)
		r.successor.retry.Slow = time.Millisecond // less than the connection may take
		pauses, err := r.awaitAttach(t.Context())
		checktest.Err(t, err, errNotAttached)
		session.want(t, 1, 2)
		if !pauses {
			t.Error("the next successor follows without a pause")
		}
	})
}

func TestSuccessor_OutlastsThePresentStream(t *testing.T) {
	withRunner(t, func(t *testing.T, r *runner, _ *recorder, hanging route.Link) {
		r.begin(t.Context(), hanging)
		r.present.cancel(route.ErrBehind)
		_, err := r.awaitAttach(t.Context())
		checktest.Err(t, err, route.ErrBehind)
		if r.present != nil || r.successor == nil {
			t.Errorf("present is %p, successor %p", r.present, r.successor)
		}
	})
}

func TestSuccessor_IsOverdueOnlyWithoutAcknowledgements(t *testing.T) {
	withRunner(t, func(t *testing.T, r *runner, _ *recorder, hanging route.Link) {
		r.begin(t.Context(), hanging)
		for range 20 {
			r.present.answerBeat(t, 0)
			time.Sleep(100 * time.Millisecond)
		}
		if r.successor.isOverdue() {
			t.Error("overdue while the present stream works")
		}
	})
}

func TestOpen_ReportsLateAndThenSilent(t *testing.T) {
	withRunner(t, func(t *testing.T, r *runner, _ *recorder, hanging route.Link) {
		r.begin(t.Context(), hanging)
		for _, silent := range []bool{false, true} {
			<-r.successor.overdue
			if got := r.successor.silence.isOver(); got != silent {
				t.Errorf("silent: %v, want %v", got, silent)
			}
		}
		if r.successor.answers.rest(); r.successor.answers.isOver() {
			t.Error("late after an answer")
		}
	})
}

func TestTimeouts_GrowOnlyForSilentStreamsOfLostLocks(t *testing.T) {
	for name, x := range map[string]struct {
		silent, useful bool
		age            time.Duration
		want           int
	}{
		"silent":             {silent: true, want: 2},
		"rejected":           {want: 1},
		"useful":             {useful: true, want: 0},
		"silent after hours": {silent: true, useful: true, age: time.Hour, want: 0},
	} {
		withRunner(t, func(t *testing.T, r *runner, _ *recorder, _ route.Link) {
			if x.silent {
				r.present.silence.reset(time.Second)
			} else {
				r.present.silence.rest()
			}
			time.Sleep(2*time.Second + x.age)
			r.route.Timeouts, r.present.useful = 1, x.useful
			checktest.Err(t, r.finish(r.present), nil)
			if r.route.Timeouts != x.want {
				t.Errorf("%s: %d timeouts, want %d", name, r.route.Timeouts, x.want)
			}
		})
	}
	for idle, want := range map[time.Duration]int{0: 0, time.Hour: 3} {
		withRunner(t, func(t *testing.T, r *runner, _ *recorder, hanging route.Link) {
			time.Sleep(idle)
			r.route.Timeouts = 3
			if r.begin(t.Context(), hanging); r.route.Timeouts != want {
				t.Errorf("%d timeouts after %v without a heartbeat, want %d", r.route.Timeouts, idle, want)
			}
		})
	}
}

func TestPatience_FollowsTheLatencyUntilJeopardy(t *testing.T) {
	for _, x := range []struct{ latency, limit, want time.Duration }{
		{0, time.Second, time.Second},
		{time.Second, time.Second, 2 * time.Second},
		{time.Minute, time.Second, 3 * time.Second},
		{0, time.Minute, time.Minute},
	} {
		withStream(t, func(t *testing.T, s *stream, _ *recorder) {
			for range 3 {
				beat := s.keeper.Live.NextBeat()
				time.Sleep(x.latency)
				s.acknowledge(beat)
			}
			if got := s.keeper.patience(x.limit); got != x.want {
				t.Errorf("%+v: %v", x, got)
			}
		})
	}
}

// A result of the former stream must not come between those of the next one.
func TestWait_OutlastsTheReader(t *testing.T) {
	withRunner(t, func(t *testing.T, r *runner, session *recorder, _ route.Link) {
		s := r.present
		s.running.Go(func() {
			time.Sleep(time.Second)
			s.answerBeat(t, 2)
		})
		checktest.Err(t, s.wait(), nil)
		session.want(t, 1, 2)
	})
}

// rejecter is a session that takes no stream.
type rejecter struct{ Session }

func (rejecter) Resume(*gulmv1.Attached) error { return route.ErrBehind }

// oneMessage is a server that sends a message, and then fails.
type oneMessage struct {
	gulmv1.LockService_SessionClient
	message *gulmv1.SessionReply
}

func (o *oneMessage) Recv() (*gulmv1.SessionReply, error) {
	message := o.message
	if o.message = nil; message == nil {
		return nil, context.Canceled
	}
	return message, nil
}

func TestStream_EndsIfTheSessionRejectsIt(t *testing.T) {
	withRunner(t, func(t *testing.T, r *runner, session *recorder, _ route.Link) {
		s, attached := r.present, &gulmv1.SessionReply{Attached: &gulmv1.Attached{}, Index: 2}
		r.Session, s.first, s.grpc, s.firstBeat = rejecter{session}, attached, &oneMessage{message: attached}, time.Minute
		checktest.Err(t, s.read(), route.ErrBehind)
		s.start()
		checktest.Err(t, context.Cause(s.ctx), route.ErrBehind)
		session.want(t, 1)
	})
}

// beatCounter is a session that counts acknowledgements.
type beatCounter struct {
	Session
	beats int
}

func (b *beatCounter) Handle(message *gulmv1.SessionReply, _ string) error {
	if message.GetBeat() != 0 {
		b.beats++
	}
	return nil
}

// A repetition would tell the watchdog of a pause of fencing that may have ended.
func TestHold_AcknowledgementIsPassedOnOnce(t *testing.T) {
	withStream(t, func(t *testing.T, s *stream, _ *recorder) {
		session := &beatCounter{}
		s.keeper.Session = session
		s.answerBeat(t, 1)
		s.hold()
		s.answerBeat(t, 2)
		if s.release(); session.beats != 2 {
			t.Errorf("%d acknowledgements, want 2", session.beats)
		}
	})
}

func TestHold_EndedStreamDeliversNothing(t *testing.T) {
	withStream(t, func(t *testing.T, s *stream, session *recorder) {
		s.hold()
		s.answerBeat(t, 1)
		s.cancel(live.ErrProbeFailed)
		s.release()
		session.want(t)
	})
}

func TestAcknowledge_RepetitionDoesNotEndASilence(t *testing.T) {
	withStream(t, func(t *testing.T, s *stream, _ *recorder) {
		beat := s.keeper.Live.NextBeat()
		for _, silent := range []bool{false, true} {
			time.Sleep(time.Minute)
			if s.acknowledge(beat); s.silence.isOver() != silent {
				t.Errorf("silent: %v, want %v", !silent, silent)
			}
		}
	})
}

func TestNextBeat_IsPostponedOnlyByAQuickAcknowledgement(t *testing.T) {
	for _, quick := range []bool{true, false} {
		withStream(t, func(t *testing.T, s *stream, _ *recorder) {
			l, began := s.keeper.Live, time.Now()
			s.nextBeat.Reset(l.Beat)
			beat, latency, want := l.NextBeat(), l.BeatShift+time.Millisecond, l.Beat
			if quick {
				latency, want = l.BeatShift, l.BeatShift+l.Beat
			}
			time.Sleep(latency)
			s.acknowledge(beat)
			if got := (<-s.nextBeat.C).Sub(began); got != want {
				t.Errorf("quick: %v: next heartbeat after %v, want %v", quick, got, want)
			}
		})
	}
}

func TestHurry_BeatsAtOnceAndThenMoreOften(t *testing.T) {
	withStream(t, func(t *testing.T, s *stream, _ *recorder) {
		s.answerBeat(t, 1)
		began := time.Now()
		s.hurry()
		if after := (<-s.nextBeat.C).Sub(began); after != 0 || s.interval() != s.keeper.Live.Beat/hurryFactor {
			t.Errorf("next heartbeat after %v, then every %v", after, s.interval())
		}
	})
}

func TestSearch_HasNoExtendedTimeoutsWhileTheLocksAreHeld(t *testing.T) {
	withRunner(t, func(t *testing.T, r *runner, _ *recorder, _ route.Link) {
		r.discard(r.present, errReplaced)
		r.present, r.route.Timeouts = nil, 3
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := r.step(ctx); err == nil || r.route.Timeouts >= 3 {
			t.Errorf("%d timeouts: %v", r.route.Timeouts, err)
		}
	})
}

// The time of the attach does not count against the first heartbeat.
func TestStart_BeginsTheTimersAgain(t *testing.T) {
	withRunner(t, func(t *testing.T, r *runner, session *recorder, _ route.Link) {
		s := r.present
		r.Session, s.firstBeat = rejecter{session}, time.Minute
		s.answers.reset(time.Second)
		s.silence.reset(time.Second)
		s.start()
		for _, overdue := range []bool{false, true} {
			if time.Sleep(40 * time.Second); s.isOverdue() != overdue {
				t.Errorf("overdue: %v, want %v", !overdue, overdue)
			}
		}
	})
}
