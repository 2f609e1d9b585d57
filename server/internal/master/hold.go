package master

import (
	"context"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

// maxHold keeps the end of a minimum hold, in milliseconds, far from an overflow.
const maxHold = int64(100 * 365 * 24 * time.Hour / time.Millisecond)

// AddHold makes a logout retain the locks of a finished job for so many milliseconds. Errors: ErrInvalid if the
// session can have no hold, ErrMaxSessions, ErrNodeShare, ErrMaxLocks. After those the session must last until the hold ends.
func (t *term) AddHold(c *state.Logout, ms int64) error {
	holds, why, leavesMore := 0, reason.None, false
	t.View(func(s *state.State) {
		holds, _ = s.Holds()
		why, leavesMore = s.RoomForHold(c.Session), s.LeavesLocks(c)
	})
	switch {
	case leavesMore:
		return gulmerr.New(gulmerr.ErrInvalid, "session %d leaves locks that the end of a minimum hold must not release", c.Session)
	case holds >= t.Cluster().Lock.MaxSessions:
		return gulmerr.New(gulmerr.ErrMaxSessions, "the lock servers keep %d minimum holds, no more are allowed (max_sessions)", holds)
	case why == reason.NodeShare:
		return gulmerr.New(gulmerr.ErrNodeShare, "the lock servers keep %d minimum holds, and the rest is reserved for users who have fewer (max_sessions)", holds)
	case why != reason.None:
		return Refused(why, "minimum hold of session %d", c.Session)
	}
	c.Clock = t.Clock()
	c.HoldUntil = c.Clock + 1 + min(ms, maxHold) // the clock is rounded down, and the hold must not end early
	return nil
}

// endHolds ends the minimum holds whose time is over.
func (t *term) endHolds(ctx context.Context) error {
	for timing.Sleep(ctx, t.LookPeriod()) {
		var end int64
		t.View(func(s *state.State) { _, end = s.Holds() })
		if now := t.Clock(); end != 0 && end <= now {
			if _, err := t.Do(ctx, state.EndHolds{Term: t.Number, Clock: now}); err != nil {
				return err
			}
		}
	}
	return nil
}
