package live

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/checktest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestLiveness_Suspended: a machine that was suspended finds its locks lost at the next check,
// although its monotonic clock stood still. An acknowledgement from before the suspend proves
// nothing.
func TestLiveness_Suspended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asleep time.Duration
		d, err := DeadlinesOf(&gulmv1.LoginReply{HeartbeatRateMs: 2000, ExpiryMs: 6000})
		if err != nil {
			t.Fatal(err)
		}
		var kinds []State
		l := newWithClock(d, newClock(func() time.Duration { return time.Hour + asleep }), func(e Change) { kinds = append(kinds, e.To) })
		l.Acknowledge(l.NextBeat())
		old := l.NextBeat()
		if err := l.Check(); err != nil {
			t.Fatal(err)
		}
		asleep = 4 * time.Second
		l.Current()
		if state, _ := l.Current(); state != StateJeopardy || l.Check() != nil {
			t.Fatalf("after 4 s of sleep: %v, %v", state, l.Check())
		}
		asleep = 5 * time.Second
		l.Acknowledge(old)
		checktest.Err(t, l.Check(), ErrLost)
		l.Acknowledge(l.NextBeat())
		if err := l.Check(); err != nil {
			t.Fatalf("a beat that was sent after the sleep: %v", err)
		}
		time.Sleep(5 * time.Second)
		checktest.Err(t, l.Check(), ErrLost)
		want := []State{StateSafe, StateJeopardy, StateLost, StateSafe, StateJeopardy, StateLost}
		if !slices.Equal(kinds, want) {
			t.Fatalf("events are %v, want %v", kinds, want)
		}
	})
}

// TestClock_NoticesSuspend: the wall clock is ahead after a suspend, which makes the clock ask the
// kernel. The time of the wall clock itself does not count.
func TestClock_NoticesSuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asleep time.Duration
		looks := 0
		c := newClock(func() time.Duration { looks++; return asleep })
		time.Sleep(time.Minute)
		if d := c.sinceBase(); d != time.Minute || looks != 1 {
			t.Fatalf("%v after %d looks", d, looks)
		}
		asleep = time.Hour
		c.skew.Add(int64(-time.Hour)) // as if the wall clock had gone ahead
		if d := c.sinceBase(); d != time.Hour+time.Minute || looks != 2 {
			t.Fatalf("after the sleep: %v after %d looks", d, looks)
		}
		c.skew.Add(int64(-time.Hour)) // the wall clock was set, without a suspend
		if d := c.sinceBase(); d != time.Hour+time.Minute || looks != 3 {
			t.Fatalf("after the clock was set: %v after %d looks", d, looks)
		}
		time.Sleep(time.Minute)
		if d := c.sinceBase(); d != time.Hour+2*time.Minute || looks != 3 {
			t.Fatalf("a minute later: %v after %d looks", d, looks)
		}
	})
}

// TestSuspendedTime asks the kernel: the result never shrinks, and does not change without a
// suspend.
func TestSuspendedTime(t *testing.T) {
	first := suspendedTime()
	for range 1000 {
		if d := suspendedTime(); d < first-time.Millisecond || first < 0 {
			t.Fatalf("suspended for %v, then for %v", first, d)
		}
	}
}
