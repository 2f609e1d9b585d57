package tenure

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestTiming_Rounds: the slowest round is reported for nine to ten minutes.
func TestTiming_Rounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Rounds
		if r.Worst() != 0 {
			t.Error("reported before the first round")
		}
		r.Record(time.Second)
		r.Record(time.Millisecond)
		time.Sleep((roundSlots-1)*roundSlot - time.Nanosecond)
		if r.Record(2 * time.Millisecond); r.Worst() != time.Second {
			t.Errorf("within nine minutes: %v", r.Worst())
		}
		time.Sleep(roundSlot + time.Nanosecond)
		if r.Worst() != 2*time.Millisecond {
			t.Errorf("after ten minutes: %v", r.Worst())
		}
		time.Sleep(100 * time.Hour)
		if r.Worst() != 0 {
			t.Errorf("long after: %v", r.Worst())
		}
	})
}
