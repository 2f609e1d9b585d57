//go:build nextlevel

package state

import (
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// Next is a part of the state that comes with the next level.
type Next struct {
	// Count is how many commands Count had an effect.
	Count uint64
}

// Fields lists it.
func (n *Next) Fields(c *record.Coder) {
	c.Since(1000)
	record.Uint(c, 1, &n.Count)
}

// Count is a command that comes with the next level.
type Count struct{ Term uint64 }

// Fields lists the command.
func (n *Count) Fields(c *record.Coder) { record.Uint(c, 1, &n.Term) }

func (Count) command() {}

// Next returns that part of the state.
func (s *State) Next() Next { return s.next }

func (n Count) applyTo(s *State) Result {
	if n.Term != s.term {
		return Result{Reason: reason.StaleTerm}
	}
	s.next.Count++
	return Result{}
}
