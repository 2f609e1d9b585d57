package waiters

import (
	"container/heap"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/retained"
)

// TestTiming_Deadlines: a request is denied exactly when its timeout is over.
func TestTiming_Deadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &deadlines{known: map[lock.Watching]struct{}{}}
		now := time.Now()
		heap.Push(&d.heap, deadline{now.Add(3 * time.Second), lock.Watching{}})
		table := lock.New(lock.Limits{}, &retained.Table{}) // without waiting requests
		if d.takeExpired(table, now.Add(3*time.Second-time.Nanosecond)); len(d.heap) != 1 {
			t.Error("over a tick too early")
		}
		if d.takeExpired(table, now.Add(3*time.Second)); len(d.heap) != 0 {
			t.Error("not over when the time is")
		}
	})
}

func TestApplied_WakesTheReleaseOnlyIfLocksAreLeft(t *testing.T) {
	for _, left := range []bool{false, true} {
		w := New(nil, nil, nil)
		if w.Applied(state.Result{Releasing: left}); (len(w.wakeups.releases) > 0) != left {
			t.Errorf("locks are left: %v, but %d wake-ups", left, len(w.wakeups.releases))
		}
	}
}

func TestApplied_WakesTheWatchersOnlyIfARequestIsWatched(t *testing.T) {
	for _, watched := range []bool{false, true} {
		w := &Waiters{wakeups: wakeups{deadlines: make(chan struct{}, 1), deadlocks: make(chan struct{}, 1)}}
		w.Applied(state.Result{Watched: watched})
		if deadlines, deadlocks := len(w.wakeups.deadlines) > 0, len(w.wakeups.deadlocks) > 0; deadlines != watched || deadlocks != watched {
			t.Errorf("a request is watched: %v; woken for deadlines: %v, for deadlocks: %v", watched, deadlines, deadlocks)
		}
	}
}
