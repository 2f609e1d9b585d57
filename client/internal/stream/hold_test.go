package stream

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// recorder is a session that notes the indexes of its messages.
type recorder struct {
	Session
	indexes []uint64
}

func (*recorder) Resume(*gulmv1.Attached) error { return nil }

func (r *recorder) Handle(message *gulmv1.SessionReply, _ string) error {
	if message.GetIndex() != 0 {
		r.indexes = append(r.indexes, message.GetIndex())
	}
	return nil
}

func (r *recorder) want(t *testing.T, indexes ...uint64) {
	t.Helper()
	if !slices.Equal(r.indexes, indexes) {
		t.Errorf("the session has got %v, want %v", r.indexes, indexes)
	}
}

func withStream(t *testing.T, test func(*testing.T, *stream, *recorder)) {
	synctest.Test(t, func(t *testing.T) {
		d, err := timing.ForNode(2*time.Second, 6*time.Second)
		checktest.Err(t, err, nil)
		session := &recorder{}
		k := New(Config{Session: session, Live: live.New(d, func(live.Change) {}), Servers: route.New(&route.Config{Log: slog.New(slog.DiscardHandler)})})
		s := &stream{keeper: k, silence: newSilenceTimer(time.Hour, func() {}), nextBeat: time.NewTimer(time.Hour)}
		defer s.silence.stop()
		s.ctx, s.cancel = context.WithCancelCause(t.Context())
		test(t, s, session)
	})
}

// answerBeat sends a heartbeat and receives its acknowledgement, together with an index.
func (s *stream) answerBeat(t *testing.T, index uint64) {
	t.Helper()
	checktest.Err(t, s.receive(&gulmv1.SessionReply{Beat: s.keeper.Live.NextBeat(), Index: index}), nil)
}

func TestHold_ResultsWaitAndHeartbeatsGoOn(t *testing.T) {
	withStream(t, func(t *testing.T, s *stream, session *recorder) {
		s.answerBeat(t, 1)
		s.hold()
		for _, index := range []uint64{2, 3} {
			time.Sleep(4 * time.Second)
			s.answerBeat(t, index)
		}
		checktest.Err(t, s.keeper.Live.Check(), nil)
		session.want(t, 1)
		s.release()
		s.answerBeat(t, 4)
		session.want(t, 1, 2, 3, 4)
	})
}

func TestHold_FirstAcknowledgementWaits(t *testing.T) {
	withStream(t, func(t *testing.T, s *stream, _ *recorder) {
		s.hold()
		s.answerBeat(t, 1)
		checktest.Err(t, s.keeper.Live.Check(), live.ErrLost)
		s.release()
		checktest.Err(t, s.keeper.Live.Check(), nil)
	})
}

func TestHold_EndOfDoubtNeedsANewAttach(t *testing.T) {
	withStream(t, func(t *testing.T, s *stream, session *recorder) {
		again := &gulmv1.SessionReply{Attached: &gulmv1.Attached{}}
		checktest.Err(t, s.receive(again), nil)
		s.hold()
		checktest.Err(t, s.receive(again), nil)
		s.release()
		checktest.Err(t, context.Cause(s.ctx), errOutdated)
		s.answerBeat(t, 1)
		session.want(t)
	})
}

func TestPatience_GrowsWithTheLatencyUpToJeopardy(t *testing.T) {
	const s = time.Second
	for _, x := range []struct{ limit, latency, want time.Duration }{{s, s, 2 * s}, {s, 9 * s, 3 * s}, {5 * s, 9 * s, 5 * s}} {
		k := &Keeper{Config: Config{Live: live.New(timing.NodeDeadlines{Jeopardy: 3 * s}, nil), Servers: route.New(&route.Config{Log: slog.New(slog.DiscardHandler)})}}
		k.Servers.NoteLatency(x.latency)
		if got := k.patience(x.limit); got != x.want {
			t.Errorf("%+v: %v", x, got)
		}
	}
}
