package election

import "time"

// The limits of Restraint. Durations are in expiry times.
const (
	maxAttempts = 3
	maxHold     = 2
	// calmTime exceeds maxHold, so any master has expired the dead nodes before the limits are renewed.
	calmTime = 3
	// retryTime is the pause between attempts beyond maxAttempts.
	retryTime = 100
	// lingerShare divides the expiry time: under packet loss a suspicion comes and goes.
	lingerShare = 3
)

// Restraint bounds a server's handovers, and how long it delays expiries while it suspects itself. Each new master restarts all
// expiry timers, so endless handovers would keep a dead node from being fenced. The zero value is ready.
type Restraint struct {
	term  uint64
	began time.Time // of term
	// last is the newest suspicion in this term since it was last calm, zero without one. held is for how long those
	// before it have held expiry back.
	last time.Time
	held time.Duration
	// attempts counts handovers since it was last calm, across terms. attempted is the time of the newest.
	attempts  int
	attempted time.Time
}

// Observe records whether the server suspects itself now. A standby never does.
func (r *Restraint) Observe(now time.Time, term uint64, suspects bool, expiry time.Duration) {
	if term != r.term {
		r.term, r.began, r.held, r.last = term, now, 0, time.Time{}
	}
	if min(now.Sub(r.began), now.Sub(r.last), now.Sub(r.attempted)) >= calmTime*expiry {
		*r = Restraint{term: term, began: r.began}
	}
	if !suspects {
		return
	}
	if !r.last.IsZero() {
		r.held += min(now.Sub(r.last), expiry/lingerShare)
	}
	r.last = now
}

// Attempt reports whether a handover may be tried now, and counts it if so.
func (r *Restraint) Attempt(now time.Time, expiry time.Duration) bool {
	if r.attempts >= maxAttempts && now.Sub(r.attempted) < retryTime*expiry {
		return false
	}
	r.attempts, r.attempted = r.attempts+1, now
	return true
}

// HasAttempted reports whether a handover was tried after the given time.
func (r *Restraint) HasAttempted(after time.Time) bool { return r.attempted.After(after) }

// Holds reports whether the master must not take the silence of nodes for their failure now.
func (r *Restraint) Holds(now time.Time, expiry time.Duration) bool {
	return now.Sub(r.last) < expiry/lingerShare && r.held+now.Sub(r.last) < maxHold*expiry
}
