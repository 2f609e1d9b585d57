package state

import (
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// ClockAdvanced writes down the time for which masters have served; see State.Clock.
type ClockAdvanced struct {
	Term uint64
	// Clock is that time, milliseconds.
	Clock int64
}

// Fields lists the command.
func (c *ClockAdvanced) Fields(f *record.Coder) {
	record.Uint(f, 1, &c.Term)
	record.Int(f, 2, &c.Clock)
}

// LoginBlocked says for how long a fenced node cannot log in yet: an abandoned fence attempt
// may still cut it off. Another one for the same incarnation begins a further wait.
type LoginBlocked struct {
	Term uint64
	member.NodeID
	// Clock is as in ClockAdvanced, Time is how long from then on, milliseconds.
	Clock, Time int64
}

// Fields lists the command.
func (b *LoginBlocked) Fields(c *record.Coder) {
	record.Uint(c, 1, &b.Term)
	record.Nested(c, 2, &b.NodeID)
	record.Int(c, 3, &b.Clock)
	record.Int(c, 4, &b.Time)
}

func (ClockAdvanced) command() {}
func (LoginBlocked) command()  {}

// Clock returns for how long masters have served since the cluster was founded, milliseconds,
// as far as it has been written down. Each master counts on from there on its own monotonic
// clock. Waits that outlast a master are measured by it; it has nothing to do with the time of
// day, and stands still while nothing is measured.
func (s *State) Clock() int64 { return s.clock }

// NextDeadline returns at which Clock the first wait ends that is measured by it, 0 if there is
// none.
func (s *State) NextDeadline() (next int64) {
	consider := func(deadline int64) {
		if deadline > s.clock && (next == 0 || deadline < next) {
			next = deadline
		}
	}

	consider(s.returnBy)
	_, holdEnd := s.Holds()
	consider(holdEnd)
	for _, p := range s.disks.Pauses {
		consider(p.Until)
	}
	for _, n := range s.members.Nodes() {
		consider(n.Ledger.BlockedUntil)
		consider(n.Ledger.PowerOn.NotBefore)
		consider(n.Ledger.PowerOn.Settles())
		if n.State != member.Expired {
			continue
		}
		for _, l := range s.LeasesOf(n.Name) {
			consider(max(n.Fence.Heard+int64(l.Time), s.clock+1)) // the master adds a margin, which must not restart either
		}
	}
	return next
}

// advanceClock sets the clock, unless that would turn it back, and ends the wait for nodes to
// come back if its time is over.
func (s *State) advanceClock(clock int64) {
	s.clock = max(s.clock, clock)
	if s.returnBy != 0 && s.clock >= s.returnBy {
		s.returnBy = 0
		s.members.StopAwaiting()
	}
}

func (s *State) noteClock(c ClockAdvanced) Result {
	return s.ledger(c.Term, "", func() reason.Reason {
		s.advanceClock(c.Clock)
		return reason.None
	})
}

func (s *State) blockLogin(c LoginBlocked) Result {
	return s.ledger(c.Term, c.Node, func() reason.Reason {
		s.advanceClock(c.Clock)
		return s.members.BlockLogin(c.NodeID, s.clock+max(c.Time, 0))
	})
}

// ReturnBy returns at which Clock the time ends that nodes have to come back after a start of
// the whole cluster, 0 if none is awaited. See member.Node.Awaited.
func (s *State) ReturnBy() int64 { return s.returnBy }

// awaitReturn gives all nodes that were at work when the cluster stopped so much time to come
// back, milliseconds. While a doubt is open any node may have been.
func (s *State) awaitReturn(time int64) {
	s.returnBy = 0
	if time > 0 && (s.members.AwaitReturn() || s.doubt.Open()) {
		s.returnBy = s.clock + time
	}
}
