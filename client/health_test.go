package client

import (
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// newestTroubles returns what the newest heartbeat of the only session said about probes.
func (c *fakeCluster) newestTroubles() []*gulmv1.ProbeTrouble {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.sessions {
		return s.troubles
	}
	return nil
}

// TestProbe_TroubleInHeartbeats: heartbeats say which probe fails, for how long, and when they will
// stop for it. Before and after that they say nothing.
func TestProbe_TroubleInHeartbeats(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n, b := dialProbed(t, c)
		time.Sleep(time.Minute)
		if troubles := c.newestTroubles(); troubles != nil {
			t.Fatalf("a healthy node reports %v", troubles)
		}
		b.broken.Store(true)
		var first time.Time
		for first.IsZero() {
			time.Sleep(time.Millisecond)
			if n.Trouble() != nil {
				first = time.Now()
			}
		}
		time.Sleep(n.core.Live.Beat + 10*time.Millisecond)
		troubles := c.newestTroubles()
		if len(troubles) != 1 || troubles[0].GetProbe() != "start a process" || troubles[0].GetError() != errBroken.Error() {
			t.Fatalf("troubles: %v", troubles)
		}
		failing, stops := troubles[0].GetFailingMs(), troubles[0].GetStopsInMs()
		if sum := time.Duration(failing+stops) * time.Millisecond; sum < 8*time.Second-2*time.Millisecond || sum > 8*time.Second || failing < 0 {
			t.Errorf("failing for %d ms, stops in %d ms", failing, stops)
		}
		newest := c.newestBeat()
		time.Sleep(2 * time.Second)
		later := c.newestTroubles()[0]
		if d := time.Duration(later.GetFailingMs()-failing) * time.Millisecond; (d - c.newestBeat().Sub(newest)).Abs() > 2*time.Millisecond {
			t.Errorf("%v later it fails for %v longer", c.newestBeat().Sub(newest), d)
		}
		// The heartbeats stop at the announced time, within the pause between two attempts.
		end := first.Add(time.Duration(failing+stops) * time.Millisecond)
		time.Sleep(time.Until(end.Add(2*time.Second + 10*time.Millisecond)))
		if age := time.Since(c.newestBeat()); age < n.core.Live.Beat/2 || n.core.Health.Failure() == nil {
			t.Errorf("the newest beat came %v ago, stopped by: %v", age, n.core.Health.Failure())
		}
		b.broken.Store(false)
		time.Sleep(5 * time.Second)
		if troubles := c.newestTroubles(); troubles != nil || n.State() != StateSafe {
			t.Errorf("after the end: %v, %v", troubles, n.State())
		}
	})
}
