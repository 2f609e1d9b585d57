package client

import (
	"testing"
	"time"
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
			if gap < n.live.Beat-50*time.Millisecond || gap > n.live.Beat+50*time.Millisecond {
				t.Errorf("beats are %v apart, want %v", gap, n.live.Beat)
			}
		}
		if n.live.Beat != 2*2*time.Second/3 {
			t.Errorf("a beat every %v", n.live.Beat)
		}
	})
}
