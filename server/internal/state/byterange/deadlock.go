package byterange

import (
	"cmp"

	"lock_gulmd/server/internal/state/reason"
)

// searchSteps bounds how many blocking ranges one search looks at without Step.SearchSteps: some tens of milliseconds.
const searchSteps = 1 << 19

// searchMemory is how many requests a search remembers, to skip those that are blocked by the
// same ranges.
const searchMemory = 32

// search looks for an owner among those for which some requests wait, directly or over other
// owners. Its order is the same on every server, since the number of steps decides about a
// refusal.
type search struct {
	t      *Table
	target uint32
	found  bool
	seen   map[uint32]bool
	todo   []uint32 // owners whose requests are to be followed
	done   []query
	steps  int
	most   int // steps
}

// findDeadlock returns Deadlock if a new request would make its owner wait for itself, Limit if
// that takes too long to find out, and None otherwise. The owner may be 0, and most is Step.SearchSteps.
func (t *Table) findDeadlock(owner uint32, q query, most int) reason.Reason {
	if owner == 0 || t.owners.Get(owner).held == 0 || q.file == 0 {
		return reason.None // no request waits for this owner, or it waits for no other
	}

	s := search{t: t, target: owner, seen: map[uint32]bool{}, most: cmp.Or(most, searchSteps)}
	s.follow(q)
	for len(s.todo) > 0 && !s.found && s.steps <= s.most {
		next := s.todo[len(s.todo)-1]
		s.todo = s.todo[:len(s.todo)-1]
		for slot := range t.waitsOf(next) {
			// Below BoundedLevel, the first conflict of each further request still decides about the result.
			if s.found || most > 0 && s.steps > most {
				break
			}
			s.followWait(t.queryOf(slot))
		}
	}

	switch {
	case s.found:
		return reason.Deadlock
	case s.steps > s.most:
		return reason.Limit
	}
	return reason.None
}

// followWait follows a waiting request, unless all that blocks it also blocks one that was
// followed before, or belongs to that one's owner, who has been seen.
func (s *search) followWait(q query) {
	s.t.step()
	s.steps++
	for _, d := range s.done {
		if q.file == d.file && q.Start >= d.Start && q.End <= d.End && q.Kind <= d.Kind {
			return
		}
	}
	if len(s.done) < searchMemory {
		s.done = append(s.done, q)
	}
	s.follow(q)
}

// follow notes the owners of the ranges that block a request and that wait themselves.
func (s *search) follow(q query) {
	s.t.eachConflict(s.t.files.Get(q.file).ranges, &q, func(r *heldRange) bool {
		s.steps++
		owner := s.t.shares.Get(r.share).owner
		if !s.seen[owner] && s.t.owners.Get(owner).waits.Count > 0 {
			s.seen[owner] = true
			s.todo = append(s.todo, owner)
		}
		s.found = s.found || owner == s.target
		return !s.found && s.steps <= s.most
	})
}
