package client

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// tick is the smallest step of a clock. An event at a certain time must not come a tick before.
const tick = time.Nanosecond

// TestTiming_JeopardyAndLost: both come exactly in time, counted from before the newest
// acknowledged heartbeat was sent. The delay of the acknowledgement does not count.
func TestTiming_JeopardyAndLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, late := range []time.Duration{0, time.Second, 3*time.Second - tick} {
			l, kinds := lifeless(t)
			beat := l.nextBeat()
			sent := time.Now()
			time.Sleep(late)
			l.acknowledge(beat)
			at := func(d time.Duration, want State) {
				t.Helper()
				time.Sleep(time.Until(sent.Add(d)))
				if state, _ := l.current(); state != want {
					t.Errorf("acknowledged after %v: %v after %v, want %v", late, state, d, want)
				}
			}
			at(3*time.Second-tick, StateSafe)
			at(3*time.Second, StateJeopardy)
			at(5*time.Second-tick, StateJeopardy)
			if err := l.check(); err != nil {
				t.Errorf("a tick before it is lost: %v", err)
			}
			at(5*time.Second, StateLost)
			wantErr(t, l.check(), ErrLost)
			// An old proof does not end the state, a new one does.
			old := l.nextBeat()
			time.Sleep(3 * time.Second)
			l.acknowledge(old)
			wantErr(t, l.check(), ErrLost)
			old = l.nextBeat()
			time.Sleep(3*time.Second - tick)
			if l.acknowledge(old); l.check() != nil {
				t.Errorf("a tick within jeopardy does not end lost: %v", l.check())
			}
			if want := []EventKind{EventSafe, EventJeopardy, EventLost, EventSafe}; !slices.Equal(*kinds, want) {
				t.Errorf("events are %v, want %v", *kinds, want)
			}
		}
	})
}

// TestTiming_Beats: with the defaults a node sends a heartbeat every 4/3 s, also while it sends
// requests.
func TestTiming_Beats(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		ls := joinSpace(t, n)
		var gaps []time.Duration
		last := c.newestBeat()
		for len(gaps) < 20 {
			_ = mustLock(t, ls, "r", EX).Unlock()
			time.Sleep(10 * time.Millisecond)
			if b := c.newestBeat(); b.After(last) {
				gaps, last = append(gaps, b.Sub(last)), b
			}
		}
		for _, gap := range gaps {
			// The test checks every 10 ms, and the fake's network is not instant.
			if gap < n.live.Beat-50*time.Millisecond || gap > n.live.Beat+50*time.Millisecond {
				t.Errorf("beats are %v apart, want %v", gap, n.live.Beat)
			}
		}
		if n.live.Beat != 2*2*time.Second/3 {
			t.Errorf("a beat every %v", n.live.Beat)
		}
	})
}

// TestTiming_ProbeBound: the heartbeats stop with the first failure at the end of the bound, and
// not a tick earlier. After a success the bound starts again.
func TestTiming_ProbeBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 2 {
			l, _ := lifeless(t)
			n := &Node{live: l, health: newHealth(), log: slog.New(slog.DiscardHandler), ctx: t.Context()}
			x := probeRunner{Probe: Probe{Name: "work", Bound: 30 * time.Second}, node: n, cancel: func() {}}
			x.startedAt = time.Now()
			x.fail(errBroken)
			time.Sleep(30*time.Second - tick)
			if x.fail(errBroken); n.health.failure() != nil {
				t.Error("heartbeats stopped a tick before the bound")
			}
			if troubles := n.health.troubles(time.Now()); len(troubles) != 1 || troubles[0].GetStopsInMs() != 0 {
				t.Errorf("troubles: %v", troubles)
			}
			time.Sleep(tick)
			x.fail(errBroken)
			wantErr(t, n.health.failure(), errBroken)
			if l.nextBeat() != 0 {
				t.Error("heartbeat in spite of a failed probe")
			}
			x.handleResult(nil)
			if n.health.failure() != nil || l.nextBeat() == 0 {
				t.Error("no heartbeat after the probe succeeded")
			}
			x.startedAt = time.Now()
			x.fail(errBroken)
			time.Sleep(30*time.Second - tick)
			if x.fail(errBroken); n.health.failure() != nil {
				t.Error("the bound did not start again")
			}
		}
	})
}

// TestTiming_ProbeDoubt: the heartbeats go on after Doubt, and not a tick earlier, and the bound
// starts again.
func TestTiming_ProbeDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := lifeless(t)
		n := &Node{live: l, health: newHealth(), log: slog.New(slog.DiscardHandler), ctx: t.Context()}
		x := probeRunner{Probe: Probe{Name: "work", Bound: 30 * time.Second, Doubt: 12 * time.Second}, node: n, cancel: func() {}}
		x.startedAt = time.Now()
		x.fail(errBroken)
		time.Sleep(30 * time.Second)
		x.fail(errBroken)
		time.Sleep(12*time.Second - tick)
		x.fail(errBroken)
		wantErr(t, n.health.failure(), errBroken)
		time.Sleep(tick)
		if x.fail(errBroken); n.health.failure() != nil {
			t.Error("heartbeats did not go on after Doubt")
		}
		time.Sleep(30*time.Second - tick)
		if x.fail(errBroken); n.health.failure() != nil {
			t.Error("the bound did not start again after Doubt")
		}
		time.Sleep(tick)
		x.fail(errBroken)
		wantErr(t, n.health.failure(), errBroken)
	})
}
