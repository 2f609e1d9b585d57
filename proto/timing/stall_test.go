package timing

import (
	"testing"
	"time"
)

// The last five rows are the table in planning.md. TestTolerance_IsSurvived in package client tries such values on a cluster.
func TestToleranceOf(t *testing.T) {
	const ms = time.Millisecond
	for expiry, want := range map[time.Duration]Tolerance{
		second:      {},
		6 * second:  {2800 * ms, 1800 * ms},
		14 * second: {9500 * ms, 8000 * ms},
		20 * second: {14500 * ms, 13000 * ms},
		30 * second: {22800 * ms, 21300 * ms},
		84 * second: {67800 * ms, 66300 * ms},
	} {
		if got := ToleranceOf(2*second, expiry); got != want {
			t.Errorf("expiry %v: got %v, want %v", expiry, got, want)
		}
	}
}
