package state

import (
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// Upgrade says which commands, fields and settings the cluster uses: those that came with its
// level or an earlier one. Servers of that level or a newer one can take part.
type Upgrade struct {
	// Level is 0 until it is raised for the first time, which means 1.
	Level uint32
	// Release is the version of the master that raised it, for operators.
	Release string
	// Held is the operator who keeps the master from raising it unasked, "" for none.
	Held string
}

// Fields lists the upgrade.
func (u *Upgrade) Fields(c *record.Coder) {
	record.Uint(c, 1, &u.Level)
	record.String(c, 2, &u.Release)
	record.String(c, 3, &u.Held)
}

// RaiseLevel makes the servers use what came with a higher level. It cannot be undone: the log
// may then contain what older servers do not know.
type RaiseLevel struct {
	Term    uint64
	Level   uint32
	Release string
}

// Fields lists the command.
func (r *RaiseLevel) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Term)
	record.Uint(c, 2, &r.Level)
	record.String(c, 3, &r.Release)
}

const endHoldLevel = 3

// HoldLevel keeps masters from raising the level unasked, until an operator has it raised.
// From endHoldLevel on, an empty Operator ends the hold.
type HoldLevel struct {
	Term     uint64
	Operator string
}

// Fields lists the command.
func (h *HoldLevel) Fields(c *record.Coder) {
	record.Uint(c, 1, &h.Term)
	record.String(c, 2, &h.Operator)
}

func (RaiseLevel) command() {}
func (HoldLevel) command()  {}

// Level returns the level of the cluster, at least 1. A rule of Apply that came with a level
// must be followed from that level on, and not before: all servers must give the same answers.
func (s *State) Level() uint32 { return max(1, s.upgrade.Level) }

// Upgrade returns what is known of the cluster's level.
func (s *State) Upgrade() Upgrade { return s.upgrade }

func (s *State) raiseLevel(c RaiseLevel) Result {
	before := s.Level()
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case c.Level <= before:
		return Result{Reason: reason.WrongState}
	}
	reaches := func(level uint32) bool { return before < level && level <= c.Level }
	if reaches(aheadLevel) {
		s.doubt.beginAheadLevel()
	}
	s.upgrade = Upgrade{Level: c.Level, Release: c.Release}
	s.locks.RaiseLevel(c.Level)
	if reaches(denyLevel) {
		s.locks.DenyWaiting(s.members.Pending()...)
	}
	if reaches(finalLevel) {
		s.noteRevocable() // it is not known which of them are older than the possible log loss
	}
	return Result{}
}

func (s *State) holdLevel(c HoldLevel) Result {
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case c.Operator == "" && s.Level() < endHoldLevel:
		return Result{Reason: reason.Invalid}
	}
	s.upgrade.Held = c.Operator
	return Result{}
}
