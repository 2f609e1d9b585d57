package status

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/replica"
)

// TestSlowness_DoesNotFlap has one character for each second: # is above the limit, or reported.
func TestSlowness_DoesNotFlap(t *testing.T) {
	const (
		latency = ".####.###.#####..#.#......#."
		want    = "..............#########....."
	)
	synctest.Test(t, func(t *testing.T) {
		var s slowness
		got := ""
		for _, c := range latency {
			l := replica.Latency{Disk: time.Second}
			if c == '#' {
				l.Disk++
			}
			got += string(".#"[len(s.waits(map[string]replica.Latency{"lk1": l}, time.Second))])
			time.Sleep(time.Second)
		}
		if got != want {
			t.Errorf("reported\n%s, want\n%s", got, want)
		}
	})
}
