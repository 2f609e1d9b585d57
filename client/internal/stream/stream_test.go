package stream

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// judge is a session that gives each message the same result.
type judge struct {
	Session
	err error
}

func (j judge) Handle(*gulmv1.SessionReply, string) error { return j.err }

func TestStream_RejectedMessageAcknowledgesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, err := timing.ForNode(2*time.Second, 6*time.Second)
		checktest.Err(t, err, nil)
		servers := route.New(&route.Config{Log: slog.New(slog.DiscardHandler)})
		for result, want := range map[error]error{nil: nil, route.ErrBehind: live.ErrLost} {
			l := live.New(d, func(live.Change) {})
			s := &stream{keeper: &Keeper{Config: Config{Session: judge{err: result}, Live: l, Servers: servers}}, silence: newSilenceTimer(time.Hour, func() {}), nextBeat: time.NewTimer(time.Hour)}
			checktest.Err(t, s.handleMessage(&gulmv1.SessionReply{Beat: l.NextBeat()}), result)
			checktest.Err(t, l.Check(), want)
			s.silence.stop()
		}
	})
}
