package stream

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestSilenceTimer_Expires: after the limit, counted from the last sign of the server.
func TestSilenceTimer_Expires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var after atomic.Int64
		s := newSilenceTimer(time.Minute, func() { after.Store(int64(time.Since(began))) })
		defer s.stop()
		time.Sleep(40 * time.Second)
		s.reset(4 * time.Second)
		time.Sleep(3 * time.Second)
		s.reset(4 * time.Second)
		time.Sleep(time.Minute)
		if got := time.Duration(after.Load()); got != 47*time.Second {
			t.Errorf("expired after %v, want 47s", got)
		}
	})
}

// TestSilenceTimer_PauseOfThisProcess: a process that stood still keeps its stream, and
// has the whole limit for the answers that came meanwhile.
func TestSilenceTimer_PauseOfThisProcess(t *testing.T) {
	s := &silenceTimer{}
	now := time.Now()
	s.restart(4*time.Second, now)
	parts := func(n int, took time.Duration) bool {
		for range n {
			now = now.Add(took)
			if s.countPart(now) {
				return true
			}
		}
		return false
	}
	if parts(3, time.Second) || parts(1, 5*time.Second) || parts(3, time.Second) {
		t.Error("the pause counts as silence of the server")
	}
	if !parts(1, time.Second) {
		t.Error("the server's silence after the pause does not count")
	}
}
