package succession

import (
	"math"
	"slices"
	"time"
)

// maxVacancies is more than the elections that fail in a row after an outage.
const maxVacancies = 8

// vacancies are the latest times without a leader. Leaders.mu guards them.
type vacancies struct {
	// since is when the present one began, zero while a server leads and before the first leader.
	since time.Time
	past  []vacancy // oldest first
}

// vacancy is a time without a leader, and the term of the leader that ended it.
type vacancy struct {
	lasted time.Duration
	term   uint64
}

// note records that raft has found or lost a leader.
func (v *vacancies) note(found bool, term uint64) {
	switch {
	case !found:
		v.since = time.Now()
		return
	case len(v.past) == 0: // it began before this server's start
		v.past = []vacancy{{math.MaxInt64, term}}
	case !v.since.IsZero():
		v.past = append(v.past[max(0, len(v.past)+1-maxVacancies):], vacancy{time.Since(v.since), term})
	}
	v.since = time.Time{}
}

// FirstTerm returns the term of the first leader that this server has seen since its start, or since there was none for
// longer than the expiry time. It is 0 if that was many elections ago.
func (s *Leaders) FirstTerm(expiry time.Duration) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range slices.Backward(s.vacancies.past) {
		if v.lasted > expiry {
			return v.term
		}
	}
	return 0
}
