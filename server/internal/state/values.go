package state

import (
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// InvalidateValues marks all value blocks as not valid, because entries that wrote them may be lost. It
// needs level 2.
type InvalidateValues struct{ Term uint64 }

// Fields lists the command.
func (v *InvalidateValues) Fields(c *record.Coder) { record.Uint(c, 1, &v.Term) }

func (InvalidateValues) command() {}

func (s *State) invalidateValues(c InvalidateValues) Result {
	switch {
	case s.Level() < 2:
		return Result{Reason: reason.Level}
	case c.Term != s.term || c.Term == 0:
		return Result{Reason: reason.StaleTerm}
	}
	// Entries are lost between terms only, so what was written since an earlier command of this term is valid.
	if s.locks.Counters().ValuesLost < c.Term {
		s.locks.InvalidateValues(c.Term)
	}
	return Result{}
}

// DropValues removes a lockspace without members, with its kept values; see lock.Table.DropValues. It is also rejected with InUse
// while a doubt is open, since a lost entry may have added a member.
type DropValues struct{ Lockspace []byte }

// Fields lists the command.
func (d *DropValues) Fields(c *record.Coder) { record.Bytes(c, 1, &d.Lockspace) }

func (DropValues) command() {}

func (s *State) dropValues(c DropValues) Result {
	if s.doubt.Open() {
		return Result{Reason: reason.InUse}
	}
	return Result{Reason: s.locks.DropValues(c.Lockspace)}
}
