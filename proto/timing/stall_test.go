package timing

import (
	"testing"
	"time"
)

// The last three rows are the table in timing.md. TestTolerance_IsSurvived in package client tries them on a cluster.
func TestToleranceOf(t *testing.T) {
	const ms = time.Millisecond
	for expiry, want := range map[time.Duration]Tolerance{
		second:      {},
		6 * second:  {2800 * ms, 1800 * ms},
		14 * second: {9500 * ms, 8000 * ms},
		84 * second: {67800 * ms, 66300 * ms},
	} {
		if got := ToleranceOf(2*second, expiry); got != want {
			t.Errorf("expiry %v: got %v, want %v", expiry, got, want)
		}
	}
}
