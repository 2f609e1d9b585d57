package state

import (
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// FencingHoldLevel is the first level at which a cluster that fences keeps minimum holds.
const FencingHoldLevel = 6

// EndHolds releases the locks of finished jobs whose minimum hold time is over; see Logout.HoldUntil.
type EndHolds struct {
	Term uint64
	// Clock is as in ClockAdvanced.
	Clock int64
	// Session is that of a job whose hold an operator ends early, 0 for none.
	Session uint64
}

func (EndHolds) command() {}

// Fields lists the command.
func (h *EndHolds) Fields(c *record.Coder) {
	record.Uint(c, 1, &h.Term)
	record.Int(c, 2, &h.Clock)
	record.Uint(c, 3, &h.Session)
}

// Holds returns how many minimum holds the state keeps, and the Clock at which the first ends, 0 if there is none.
func (s *State) Holds() (count int, firstEnd int64) {
	for i := range s.retained.All() {
		until := s.retained.All()[i].HoldUntil
		if until == 0 {
			continue
		}
		if count++; firstEnd == 0 || until < firstEnd {
			firstEnd = until
		}
	}
	return count, firstEnd
}

// RoomForHold is lock.Table.RoomForHold with the limit of sessions.
func (s *State) RoomForHold(session uint64) reason.Reason {
	return s.locks.RoomForHold(lock.Session(session), s.limits.Sessions, &s.members)
}

// LeavesLocks reports whether a logout retains locks for a successor or for the replay of a journal. A hold would replace that condition.
func (s *State) LeavesLocks(c *Logout) bool {
	x, _ := s.members.Session(c.Session)
	return c.Ended && x.Program.OnEnd != member.ReleaseLocks || s.locks.HasPersistent(lock.Session(c.Session)) ||
		len(s.journals.Mounts(func(m *journal.Mount) bool { return m.Session == c.Session })) > 0
}

func (s *State) beginHold(c Logout) {
	if c.HoldUntil > 0 {
		s.advanceClock(c.Clock) // or the next master would add all the time since the clock was last written
		s.locks.Hold(lock.Session(c.Session), c.HoldUntil)
	}
}

func (s *State) endHolds(c EndHolds) Result {
	return s.ledger(c.Term, "", func() reason.Reason {
		s.advanceClock(c.Clock)
		s.retained.EndHolds(func(e *retained.Entry) bool { return e.HoldUntil <= s.clock || e.Session == c.Session })
		s.releaseRetained()
		return reason.None
	})
}
