package election

import (
	"testing"
	"time"
)

// TestPace: the allowed silence rises with the first delay and falls slowly, within its
// bounds.
func TestPace(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name                string
		known, seen, passed time.Duration
		delay, allowed      time.Duration
	}{
		{"idle", 0, 150 * ms, 50 * ms, 150 * ms, 1000 * ms},
		{"first delay", 0, 500 * ms, 500 * ms, 500 * ms, 1500 * ms},
		{"a longer one", 500 * ms, 600 * ms, 600 * ms, 600 * ms, 1800 * ms},
		{"a shorter one", 600 * ms, 100 * ms, 60 * ms, 599 * ms, 1797 * ms},
		{"long ago", 600 * ms, 100 * ms, time.Minute, 100 * ms, 1000 * ms},
		{"as long as the expiry time permits", 0, 5000 * ms, 5000 * ms, 5000 * ms, 2000 * ms},
	} {
		p := newPace(Config{HeartbeatTimeout: time.Second, Expiry: func() time.Duration { return 6 * time.Second }})
		delay := AdaptDelay(c.known, c.seen, c.passed)
		p.Adapt(delay)
		if delay != c.delay || p.Allowed() != c.allowed {
			t.Errorf("%s: delay %v, allowed silence %v; want %v, %v", c.name, delay, p.Allowed(), c.delay, c.allowed)
		}
	}

	p := newPace(Config{HeartbeatTimeout: 5 * time.Second, Expiry: func() time.Duration { return 6 * time.Second }})
	if p.Adapt(time.Minute); p.Allowed() != 5*time.Second {
		t.Errorf("with a heartbeat timeout of 5s the allowed silence is %v", p.Allowed())
	}
}

func TestPace_ForgetsALongPauseInHalfAMinute(t *testing.T) {
	p := newPace(Config{HeartbeatTimeout: time.Second, Expiry: func() time.Duration { return 6 * time.Second }})
	remembered := p.Adapt(time.Hour)
	for passed, want := range map[time.Duration]time.Duration{0: 2 * time.Second, 10 * time.Second: 1500 * time.Millisecond, 30 * time.Second: time.Second} {
		if p.Adapt(AdaptDelay(remembered, 0, passed)); p.Allowed().Round(time.Millisecond) != want {
			t.Errorf("after %v the allowed silence is %v, want %v", passed, p.Allowed(), want)
		}
	}
}
