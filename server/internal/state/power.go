package state

import (
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// The commands of this file need level 2. Their incarnation is that of member.PowerOn.

// PowerOnStarted notes that an agent is about to switch a machine on. It may be started only after this is
// committed.
type PowerOnStarted struct {
	Term uint64
	member.NodeID
	Feed member.Feed
	// Clock is as in ClockAdvanced. Until is the clock until which the on may take effect if its end is never
	// reported.
	Clock, Until int64
}

// Fields lists the command.
func (p *PowerOnStarted) Fields(c *record.Coder) {
	record.Uint(c, 1, &p.Term)
	record.Nested(c, 2, &p.NodeID)
	record.Nested(c, 3, &p.Feed)
	record.Int(c, 4, &p.Clock)
	record.Int(c, 5, &p.Until)
}

// PowerOnEnded notes the end of that agent.
type PowerOnEnded struct {
	Term uint64
	member.NodeID
	Attempt member.Attempt
	// Clock is as in ClockAdvanced, and Until that of the PowerOnStarted. Late is the clock until which the on may
	// still take effect, 0 if it cannot.
	Clock, Until, Late int64
}

// Fields lists the command.
func (p *PowerOnEnded) Fields(c *record.Coder) {
	record.Uint(c, 1, &p.Term)
	record.Nested(c, 2, &p.NodeID)
	record.Nested(c, 3, &p.Attempt)
	record.Int(c, 4, &p.Clock)
	record.Int(c, 5, &p.Until)
	record.Int(c, 6, &p.Late)
}

// PowerOnSettled notes that a feed is on and no longer owed, or with a Failure why it is not.
type PowerOnSettled struct {
	Term uint64
	member.NodeID
	Feed    member.Feed
	Failure string
}

// Fields lists the command.
func (p *PowerOnSettled) Fields(c *record.Coder) {
	record.Uint(c, 1, &p.Term)
	record.Nested(c, 2, &p.NodeID)
	record.Nested(c, 3, &p.Feed)
	record.String(c, 4, &p.Failure)
}

func (PowerOnStarted) command() {}
func (PowerOnEnded) command()   {}
func (PowerOnSettled) command() {}

func (s *State) startPowerOn(c PowerOnStarted) Result {
	return s.changePowerOn(c.Term, c.Node, func() reason.Reason {
		s.advanceClock(c.Clock)
		return s.members.StartPowerOn(c.NodeID, c.Feed, c.Until)
	})
}

func (s *State) endPowerOn(c PowerOnEnded) Result {
	return s.changePowerOn(c.Term, c.Node, func() reason.Reason {
		s.advanceClock(c.Clock)
		return s.members.EndPowerOn(c.NodeID, c.Until, c.Late, c.Attempt)
	})
}

func (s *State) settlePowerOn(c PowerOnSettled) Result {
	return s.changePowerOn(c.Term, c.Node, func() reason.Reason { return s.members.SettlePowerOn(c.NodeID, c.Feed, c.Failure) })
}

// changePowerOn is ledger for the commands of this file, which need level 2.
func (s *State) changePowerOn(term uint64, node string, change func() reason.Reason) Result {
	if s.Level() < 2 {
		return Result{Reason: reason.Level}
	}
	return s.ledger(term, node, change)
}

// owePowerOn records feeds that have to be switched on. Below level 2 nothing is ever owed, so that the
// other rules about the power-on change nothing there.
func (s *State) owePowerOn(node string, feeds []member.Feed, notBefore int64) {
	if s.Level() >= 2 {
		s.members.OwePowerOn(node, feeds, notBefore)
	}
}

// acknowledge is acknowledgeLeft, and cancels the power-on of the node: the operator has said that the machine
// is off and stays off. That alone is enough for it to be accepted.
func (s *State) acknowledge(c FenceAcknowledged, stamp int64) Result {
	n, _ := s.members.Node(c.Node)
	result := s.acknowledgeLeft(c, stamp)
	current := c.Incarnation == n.Incarnation || c.Incarnation == n.Fence.Incarnation
	if result.Reason == reason.NotPending && n.PowerOnDue() && current {
		s.note(Event{Kind: NodeAcknowledged, NodeID: c.NodeID, By: c.Operator})
		result = Result{Node: c.Node}
	}
	if result.Reason == reason.None {
		s.forgetFailure(c.Node)
	}
	if result.Reason != reason.None || len(n.Ledger.PowerOn.Owed) == 0 {
		return result
	}
	if n.State == member.Fenced {
		s.members.NoteAcknowledgement(c.NodeID, c.Operator)
	}
	s.members.CancelPowerOn(c.Node)
	return result
}
