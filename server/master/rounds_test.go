package master

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestTiming_Rounds: the slowest round is reported for nine to ten minutes.
func TestTiming_Rounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r rounds
		if r.worst() != 0 {
			t.Error("reported before the first round")
		}
		r.record(time.Second)
		r.record(time.Millisecond)
		time.Sleep((roundSlots-1)*roundSlot - instant)
		if r.record(2 * time.Millisecond); r.worst() != time.Second {
			t.Errorf("within nine minutes: %v", r.worst())
		}
		time.Sleep(roundSlot + instant)
		if r.worst() != 2*time.Millisecond {
			t.Errorf("after ten minutes: %v", r.worst())
		}
		time.Sleep(100 * time.Hour)
		if r.worst() != 0 {
			t.Errorf("long after: %v", r.worst())
		}
	})
}
