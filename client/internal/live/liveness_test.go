package live

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/checktest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// lifeless returns a liveness without its goroutine, as in a process that was stopped.
func lifeless(t *testing.T) (*Liveness, *[]State) {
	t.Helper()
	d, err := DeadlinesOf(&gulmv1.LoginReply{HeartbeatRateMs: 2000, ExpiryMs: 6000})
	if err != nil {
		t.Fatal(err)
	}
	var kinds []State
	return newWithClock(d, newClock(nil), func(e Change) { kinds = append(kinds, e.To) }), &kinds
}

func TestLiveness_NoTimerIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, kinds := lifeless(t)
		checktest.Err(t, l.Check(), ErrLost)
		l.Acknowledge(l.NextBeat())
		time.Sleep(5*time.Second - time.Nanosecond)
		if err := l.Check(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Nanosecond)
		checktest.Err(t, l.Check(), ErrLost)
		if want := []State{StateSafe, StateJeopardy, StateLost}; !slices.Equal(*kinds, want) {
			t.Fatalf("events are %v, want %v", *kinds, want)
		}
	})
}

// TestLiveness_OldAcknowledgement: after a stop the process reads an acknowledgement that arrived
// before it.
func TestLiveness_OldAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, kinds := lifeless(t)
		l.Acknowledge(l.NextBeat())
		_, alive := l.Current()
		time.Sleep(time.Second)
		old := l.NextBeat()
		time.Sleep(time.Minute)
		if !l.Acknowledge(old) {
			t.Fatal("the beat was not known")
		}
		checktest.Err(t, l.Check(), ErrLost)
		checktest.Err(t, context.Cause(alive), ErrLost)
		first := l.NextBeat()
		time.Sleep(time.Second)
		l.NextBeat()
		l.Acknowledge(first)
		if err := l.Check(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(4 * time.Second) // first is 5 s old, and the second beat is not acknowledged
		checktest.Err(t, l.Check(), ErrLost)
		if l.Acknowledge(first) || l.Acknowledge(old) {
			t.Fatal("a repeated acknowledgement counted again")
		}
		want := []State{StateSafe, StateJeopardy, StateLost, StateSafe, StateJeopardy, StateLost}
		if !slices.Equal(*kinds, want) {
			t.Fatalf("events are %v, want %v", *kinds, want)
		}
	})
}

// TestLiveness_LateAcknowledgement: it comes in time to prolong the locks, but too late for safe.
func TestLiveness_LateAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, kinds := lifeless(t)
		l.Acknowledge(l.NextBeat())
		time.Sleep(time.Second)
		late := l.NextBeat()
		time.Sleep(3500 * time.Millisecond)
		l.Acknowledge(late) // 3.5 s old
		if state, _ := l.Current(); state != StateJeopardy {
			t.Fatalf("state is %v", state)
		}
		time.Sleep(1499 * time.Millisecond)
		if err := l.Check(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
		checktest.Err(t, l.Check(), ErrLost)
		if want := []State{StateSafe, StateJeopardy, StateLost}; !slices.Equal(*kinds, want) {
			t.Fatalf("events are %v, want %v", *kinds, want)
		}
	})
}

func TestLiveness_ForgetsTheOldestBeats(t *testing.T) {
	l, _ := lifeless(t)
	for range 10 * maxBeats {
		l.NextBeat()
	}
	if len(l.beats) != maxBeats || !l.Acknowledge(10*maxBeats) || len(l.beats) != 0 {
		t.Fatalf("%d beats are remembered", len(l.beats))
	}
}

// tick is the smallest step of a clock. An event at a certain time must not come a tick before.
const tick = time.Nanosecond

// TestTiming_JeopardyAndLost: both come exactly in time, counted from before the newest
// acknowledged heartbeat was sent. The delay of the acknowledgement does not count.
func TestTiming_JeopardyAndLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, late := range []time.Duration{0, time.Second, 3*time.Second - tick} {
			l, kinds := lifeless(t)
			beat := l.NextBeat()
			sent := time.Now()
			time.Sleep(late)
			l.Acknowledge(beat)
			at := func(d time.Duration, want State) {
				t.Helper()
				time.Sleep(time.Until(sent.Add(d)))
				if state, _ := l.Current(); state != want {
					t.Errorf("acknowledged after %v: %v after %v, want %v", late, state, d, want)
				}
			}
			at(3*time.Second-tick, StateSafe)
			at(3*time.Second, StateJeopardy)
			at(5*time.Second-tick, StateJeopardy)
			if err := l.Check(); err != nil {
				t.Errorf("a tick before it is lost: %v", err)
			}
			at(5*time.Second, StateLost)
			checktest.Err(t, l.Check(), ErrLost)
			// An old proof does not end the state, a new one does.
			old := l.NextBeat()
			time.Sleep(3 * time.Second)
			l.Acknowledge(old)
			checktest.Err(t, l.Check(), ErrLost)
			old = l.NextBeat()
			time.Sleep(3*time.Second - tick)
			if l.Acknowledge(old); l.Check() != nil {
				t.Errorf("a tick within jeopardy does not end lost: %v", l.Check())
			}
			if want := []State{StateSafe, StateJeopardy, StateLost, StateSafe}; !slices.Equal(*kinds, want) {
				t.Errorf("events are %v, want %v", *kinds, want)
			}
		}
	})
}

func TestLiveness_ExtensionUndoesNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := lifeless(t)
		l.Acknowledge(l.NextBeat())
		time.Sleep(5 * time.Second)
		longer, err := DeadlinesOf(&gulmv1.LoginReply{HeartbeatRateMs: 10_000, ExpiryMs: 30_000})
		checktest.Err(t, err, nil)
		l.Extend(longer)
		checktest.Err(t, l.Check(), ErrLost)

		l.Acknowledge(l.NextBeat())
		for _, silence := range []time.Duration{0, longer.Jeopardy} {
			time.Sleep(silence)
			if next := l.update(l.now()); !l.MayFeed() || next != l.Deadlines().Beat || next == longer.Beat {
				t.Errorf("after %v: the next look is in %v", silence, next)
			}
		}
		l.SetProbeError(ErrClosed)
		time.Sleep(longer.Lost)
		l.SetProbeError(nil)
		beat := l.NextBeat()
		l.SetProbeError(ErrClosed)
		l.Acknowledge(beat)
		checktest.Err(t, l.Check(), ErrLost)
	})
}
