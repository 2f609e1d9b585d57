package stream

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRelayed_AsksForFewHeartbeats(t *testing.T) {
	for latency, want := range map[time.Duration]int{time.Millisecond: 0, 99 * time.Millisecond: 0, 250 * time.Millisecond: 10, time.Minute: 1} {
		synctest.Test(t, func(t *testing.T) {
			overdue := make(chan struct{}, 100)
			r := &relayed{patience: 100 * time.Millisecond, interval: time.Second, overdue: overdue}
			for began := time.Now(); time.Since(began) < 10*time.Second; {
				r.sent()
				time.Sleep(latency)
				r.answered()
			}
			time.Sleep(time.Minute)
			if len(overdue) != want {
				t.Errorf("replies after %v cause %d heartbeats, want %d", latency, len(overdue), want)
			}
		})
	}
}
