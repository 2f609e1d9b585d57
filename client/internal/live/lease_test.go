package live

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/checktest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// withLease runs a test with a liveness that is safe, and has no timers.
func withLease(t *testing.T, test func(t *testing.T, l *Liveness, events chan Change)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		d, err := DeadlinesOf(&gulmv1.LoginReply{HeartbeatRateMs: 2000, ExpiryMs: 6000})
		checktest.Err(t, err, nil)
		events := make(chan Change, 16)
		l := newWithClock(d, newClock(func() time.Duration { return 0 }), func(e Change) { events <- e })
		l.Acknowledge(l.NextBeat())
		checktest.Err(t, l.Check(), nil)
		<-events
		test(t, l, events)
	})
}

func TestLease_CountsFromTheAcknowledgedBeat(t *testing.T) {
	withLease(t, func(t *testing.T, l *Liveness, _ chan Change) {
		var recorded time.Duration
		l.record = func(age time.Duration) { recorded = age }
		time.Sleep(time.Second)
		beat := l.NextBeat()
		time.Sleep(time.Second)
		l.NextBeat()
		l.Acknowledge(beat)
		checktest.Equal(t, "age for local applications", recorded, time.Second)
		time.Sleep(l.Deadlines().Lost - time.Second - 1)
		checktest.Err(t, l.Check(), nil)
		time.Sleep(time.Nanosecond)
		checktest.Err(t, l.Check(), ErrLost)
	})
}

func TestLease_AcknowledgementDoesNotHideALoss(t *testing.T) {
	withLease(t, func(t *testing.T, l *Liveness, _ chan Change) {
		_, alive := l.Current()
		time.Sleep(l.Deadlines().Lost)
		l.Acknowledge(l.NextBeat())
		checktest.Err(t, context.Cause(alive), ErrLost)
		checktest.Err(t, l.Check(), nil)
	})
}

func TestLease_TimerNoticesSuspendWithinABeat(t *testing.T) {
	withLease(t, func(t *testing.T, l *Liveness, events chan Change) {
		go l.Run(t.Context())
		synctest.Wait()
		checktest.Equal(t, "events", len(events), 0)
		l.AddSuspend(time.Hour)
		synctest.Sleep(l.Beat)
		checktest.Equal(t, "events", len(events), 2)
	})
}

func TestLease_JeopardyIsOnTimeAfterALoss(t *testing.T) {
	withLease(t, func(t *testing.T, l *Liveness, events chan Change) {
		go l.Run(t.Context())
		checktest.Equal(t, "event", (<-events).To, StateJeopardy)
		checktest.Equal(t, "event", (<-events).To, StateLost)
		l.Acknowledge(l.NextBeat())
		safe, jeopardy := <-events, <-events
		checktest.Equal(t, "time until jeopardy", jeopardy.At.Sub(safe.At), l.Deadlines().Jeopardy)
	})
}

func TestLease_FailedProbeStopsBeatsAndFeeds(t *testing.T) {
	withLease(t, func(t *testing.T, l *Liveness, _ chan Change) {
		for _, err := range []error{errors.New("no free memory"), nil} {
			l.SetProbeError(err)
			checktest.Equal(t, "sends a heartbeat", l.NextBeat() != 0, err == nil)
			checktest.Equal(t, "feeds", l.MayFeed(), err == nil)
		}
	})
}

// proofFor makes l that of a local program, and returns the node daemon's side.
func proofFor(t *testing.T, l *Liveness) *ProofWriter {
	t.Helper()
	dir, sinceBoot := t.TempDir(), func() time.Duration { return time.Hour + time.Since(l.base) }
	w, err := NewProofWriter(dir, 1, sinceBoot)
	checktest.Err(t, err, nil)
	l.proof, err = NewProofReader(filepath.Join(dir, "socket"), 1, sinceBoot)
	checktest.Err(t, err, nil)
	t.Cleanup(func() { checktest.Err(t, errors.Join(w.Close(), l.proof.Close()), nil) })
	return w
}

func TestLease_NothingRevivesAnEndedSession(t *testing.T) {
	withLease(t, func(t *testing.T, l *Liveness, _ chan Change) {
		beat := l.NextBeat()
		l.End(StateExpired, gulmerr.ErrNodeExpired)
		time.Sleep(time.Millisecond)
		checktest.Err(t, proofFor(t, l).Write(0, 5*time.Second), nil)
		l.Acknowledge(beat)
		l.SetProbeError(nil)
		checktest.Err(t, l.Check(), gulmerr.ErrNodeExpired)
	})
}

func TestProof_CountsOnlyIfSound(t *testing.T) {
	for name, write := range map[string]func(w ProofWriter) error{
		"old":             func(w ProofWriter) error { return w.Write(5*time.Second, 5*time.Second) },
		"from the future": func(w ProofWriter) error { return w.Write(-time.Second, 5*time.Second) },
		"another session": func(w ProofWriter) error { w.session++; return w.Write(0, 5*time.Second) },
		"torn": func(w ProofWriter) error {
			b := proof{w.session, w.sinceBoot()}.encode()
			b[PairBytes-1]++
			_, err := w.file.WriteAt(b, 0)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLease(t, func(t *testing.T, l *Liveness, _ chan Change) {
				w := proofFor(t, l)
				time.Sleep(time.Minute)
				checktest.Err(t, write(*w), nil)
				checktest.Err(t, l.Check(), ErrLost)
				checktest.Err(t, w.Write(time.Second, 5*time.Second), nil)
				checktest.Err(t, l.Check(), nil)
				time.Sleep(l.Deadlines().Lost - time.Second)
				checktest.Err(t, l.Check(), ErrLost)
			})
		})
	}
}

func TestClock_NeverGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asleep time.Duration
		c := newClock(func() time.Duration { return asleep })
		asleep = time.Minute
		c.skew.Add(int64(time.Hour)) // as if the wall clock had been set back
		checktest.Equal(t, "after the suspend", c.sinceBase(), time.Minute)
		asleep = 0
		checktest.Equal(t, "after a lower reading", c.now().Sub(c.base), time.Minute)
	})
}
