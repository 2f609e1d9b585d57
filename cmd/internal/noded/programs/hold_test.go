package programs

import (
	"testing"
	"time"
)

// stoppedKernel has a clock that stands still.
type stoppedKernel struct{ realKernel }

func (stoppedKernel) Uptime() time.Duration { return time.Hour }

func TestHoldForServers_RoundsUp(t *testing.T) {
	p := &Programs{kernel: stoppedKernel{}}
	for passed, want := range map[time.Duration]int64{0: 1000, 400 * time.Microsecond: 1000, time.Millisecond: 999, time.Second - 1: 1, time.Second: 0} {
		r := &Record{Hold: minHold{Since: time.Hour - passed, For: time.Second}}
		if got := p.HoldForServers(r); got != want {
			t.Errorf("after %v of a second, %d ms are left, want %d", passed, got, want)
		}
	}
}
