package heartbeat

import (
	"testing"
	"testing/synctest"
	"time"
)

// run passes the time d without a stall.
func (b *Beats) run(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(min(b.stallLimit/2, time.Until(end)))
		b.RecordPulse()
	}
}

// TestBeats_RunningTimeLeavesOutStalls: the time of a stall does not count, whether it is
// noticed already or not.
func TestBeats_RunningTimeLeavesOutStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBeats(time.Second)
		reads := func(want time.Duration) {
			t.Helper()
			if got := b.RunningTime(); got != want {
				t.Fatalf("running time is %v, want %v", got, want)
			}
		}
		b.run(10 * time.Second)
		reads(10 * time.Second)
		time.Sleep(900 * time.Millisecond)
		reads(10900 * time.Millisecond)
		time.Sleep(time.Hour) // not noticed yet
		reads(10 * time.Second)
		if b.RecordPulse() == 0 {
			t.Fatal("a stall of an hour was not noticed")
		}
		reads(10 * time.Second)
		b.run(5 * time.Second)
		reads(15 * time.Second)
	})
}

// TestBeats_LastHeardAt: the newest sign of life of any of the sessions counts, in running
// time. After a stall every session counts as heard of at its end.
func TestBeats_LastHeardAt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBeats(time.Second)
		hears := func(want time.Duration, all ...uint64) {
			t.Helper()
			if got := b.LastHeardAt(all); got != want {
				t.Fatalf("sessions %v were heard of at %v, want %v", all, got, want)
			}
		}
		b.Received("n", 1, 1)
		b.run(3 * time.Second)
		b.Received("n", 2, 1)
		b.run(4 * time.Second)
		hears(0, 1)
		hears(3*time.Second, 1, 2)
		hears(3*time.Second, 2, 1)
		hears(7*time.Second, 1, 2, 3) // session 3 is unknown
		hears(7 * time.Second)
		time.Sleep(time.Hour)
		hears(7*time.Second, 1, 2)
		b.RecordPulse()
		b.run(2 * time.Second)
		hears(7*time.Second, 1, 2)
	})
}
