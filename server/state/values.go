package state

import (
	"lock_gulmd/server/reason"
	"lock_gulmd/server/record"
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
