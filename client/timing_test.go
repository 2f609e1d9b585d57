package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/core"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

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
			if gap < n.core.Live.Beat-50*time.Millisecond || gap > n.core.Live.Beat+50*time.Millisecond {
				t.Errorf("beats are %v apart, want %v", gap, n.core.Live.Beat)
			}
		}
		if n.core.Live.Beat != 2*2*time.Second/3 {
			t.Errorf("a beat every %v", n.core.Live.Beat)
		}
	})
}

func TestExpiry_IsRaisedOnlyWithAPositionThatShowsItsLoss(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		synctest.Wait()
		s, before, beat := n.core.Stream.Session, n.Expiry(), n.core.Live.Beat
		for _, step := range []struct {
			told  time.Duration
			doubt bool
			index uint64
			want  time.Duration
		}{
			{time.Minute, false, 0, before},
			{time.Minute, true, 100, before},
			{time.Minute, false, 100, time.Minute},
			{before, false, 100, time.Minute},
		} {
			wantErr(t, s.Resume(&gulmv1.Attached{Term: fakeTerm, Ordered: true, Doubt: step.doubt, ExpiryMs: step.told.Milliseconds()}), nil)
			wantErr(t, s.Handle(&gulmv1.SessionReply{Index: step.index}, "script"), nil)
			if d := n.core.Live.Deadlines(); n.Expiry() != step.want || d.Jeopardy != step.want/2 || d.Beat != beat {
				t.Errorf("%+v: %v, %+v", step, n.Expiry(), d)
			}
		}
		_ = n.Close()
	})
}

func TestExpiry_AFailedProbeOutlastsARaisedOne(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg := c.config("n1")
		failing := RoundTripProbe()
		failing.Run = func(context.Context, *Node) error { return core.ErrNoAnswer }
		cfg.Probes = []Probe{failing}
		n, err := Dial(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		synctest.Wait()
		*field[time.Duration](n.core, "toldExpiry") = 5 * time.Minute
		wantErr(t, n.core.Stream.Session.Handle(&gulmv1.SessionReply{Index: seenIndex(n)}, "script"), nil)
		wantEqual(t, "expiry time", n.Expiry(), 5*time.Minute)
		for n.core.Health.Failure() == nil {
			time.Sleep(time.Second)
		}
		newest := c.newestBeat()
		if time.Sleep(n.Expiry()); c.newestBeat() != newest {
			t.Error("the heartbeats are back before the servers could expire the node")
		}
	})
}
