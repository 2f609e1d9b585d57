package timing

import (
	"testing"
	"time"
)

const second = time.Second

func TestForNode_DefaultSettings(t *testing.T) {
	got, err := ForNode(2*second, Expiry(2*second, 2))
	want := NodeDeadlines{
		Beat: 2 * 2 * second / 3, BeatShift: 2 * 2 * second / 3 / 8, Attach: 1500 * time.Millisecond, Unanswered: 4*second/3 + 1500*time.Millisecond,
		Jeopardy: 3 * second, Lost: 5 * second,
	}
	if err != nil || got != want {
		t.Errorf("deadlines are %+v, %v, want %+v", got, err, want)
	}
}

func TestForNode_RefusesExpiryBelowRate(t *testing.T) {
	for _, bad := range [][2]time.Duration{{0, 0}, {10, 0}, {-1, 5}, {10, 9}} {
		if d, err := ForNode(bad[0], bad[1]); err == nil {
			t.Errorf("rate %v, expiry %v: deadlines %+v", bad[0], bad[1], d)
		}
	}
}

func TestMaster_LookPeriodAndLateness(t *testing.T) {
	for rate, want := range map[time.Duration][2]time.Duration{
		50 * time.Millisecond: {20 * time.Millisecond, 250 * time.Millisecond},
		2 * second:            {500 * time.Millisecond, second},
		15 * second:           {3750 * time.Millisecond, 7500 * time.Millisecond},
	} {
		if look, late := LookPeriod(rate), Lateness(rate); look != want[0] || late != want[1] {
			t.Errorf("a heartbeat every %v: looks every %v, late by %v; want %v", rate, look, late, want)
		}
	}
}

func TestClockStep(t *testing.T) {
	for left, want := range map[time.Duration]time.Duration{
		-second: 0, 0: 0, 40 * second: 2 * second, 300 * second: 15 * second, 24 * time.Hour: time.Minute,
	} {
		if got := ClockStep(left); got != want {
			t.Errorf("with %v left: %v, want %v", left, got, want)
		}
	}
}

func TestLeaseEnd_NotBeforeExpiry(t *testing.T) {
	for lease, want := range map[time.Duration]time.Duration{time.Second: time.Minute, time.Hour: time.Hour} {
		if got := LeaseEnd(lease, time.Minute); got != want {
			t.Errorf("lease of %v ends after %v, want %v", lease, got, want)
		}
	}
}

func TestLeaseRelease_LeavesTheMarginAfterTheKill(t *testing.T) {
	for _, expiry := range []time.Duration{time.Second, 6 * time.Second, time.Minute} {
		for _, lease := range []time.Duration{time.Second, 6 * time.Second, 30 * time.Second, time.Hour} {
			term, kill := JobDeadlines(lease, expiry)
			if slowKill := kill + kill/driftShare; term <= 0 || term >= kill || LeaseRelease(lease, expiry)-slowKill < LeaseMargin {
				t.Errorf("lease %v, expiry %v: SIGTERM after %v, SIGKILL after %v, release after %v", lease, expiry, term, kill, LeaseRelease(lease, expiry))
			}
		}
		if got := LeaseRelease(0, expiry); got != expiry {
			t.Errorf("without a lease: %v, want %v", got, expiry)
		}
	}
}

func TestFunctionDeadlines_BetweenTheLossAndTheRelease(t *testing.T) {
	for expiry := time.Millisecond; expiry < 24*time.Hour; expiry += expiry / 8 {
		for lease := time.Millisecond; lease < 50*24*time.Hour; lease += lease / 8 {
			term, kill := FunctionDeadlines(lease, expiry)
			jobTerm, jobKill := JobDeadlines(lease, expiry)
			release := LeaseRelease(lease, expiry)
			isOrdered := LostSilence(expiry)+second < term && term < kill && jobTerm <= term && jobKill <= kill
			if !isOrdered || release-kill < LeaseMargin/2 {
				t.Fatalf("lease %v, expiry %v: SIGTERM after %v, SIGKILL after %v, release after %v", lease, expiry, term, kill, release)
			}
		}
	}
}

func TestForNode_JeopardyFirstWithoutAllowedMisses(t *testing.T) {
	if d, err := ForNode(time.Second, time.Second); err != nil || d.Jeopardy >= d.Lost || d.Lost > LostSilence(time.Second) {
		t.Errorf("%+v, %v", d, err)
	}
}
