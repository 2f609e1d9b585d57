package master

import (
	"context"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// shedLocks asks all sessions to give back cached locks while the lock table holds more
// than lt_high_locks, is nearly full (a low limit may come before that mark), or has no room for a recall. It is a hint
// without a command and an answer: a session that has no stream at that moment is asked the next time.
func (t *term) shedLocks(ctx context.Context) error {
	above := false
	for t.awaitShed(ctx) {
		locks, high := 0, t.m.cfg.Cluster().Lock.HighLocks
		var pressure lock.Pressure
		t.m.cfg.Machine.View(func(s *state.State) { locks, pressure = s.Locks().Counts().Locks, s.Locks().Pressure() })
		if locks <= high && !pressure.Locks && !pressure.Resources && !pressure.Recalls {
			above = false
			continue
		}

		if !above {
			t.Log.Warn("too many locks, asking nodes to release cached locks", "locks", locks, "high", high)
		}
		above = true
		t.m.cfg.Hub.ShedAbove(uint64(pressure.Share / 2))
	}
	return nil
}

// shedCheck is how soon a shorter lt_drop_req_rate takes effect.
const shedCheck = 10 * time.Second

// awaitShed waits for lt_drop_req_rate, which may change meanwhile. It reports false if ctx has ended.
func (t *term) awaitShed(ctx context.Context) bool {
	for began := time.Now(); ; {
		left := t.Cluster().Lock.DropInterval - time.Since(began)
		if left <= 0 {
			return true
		}
		if !timing.Sleep(ctx, min(left, shedCheck)) {
			return false
		}
	}
}
