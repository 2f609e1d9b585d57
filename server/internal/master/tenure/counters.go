package tenure

import (
	"sync/atomic"

	"lock_gulmd/server/internal/state"
)

// Counters count what this process has done and seen as master.
type Counters struct {
	Expired, Forced, Ended, Reboots, Trips, Resumes, Lies, Leases atomic.Uint64
}

// CountBreaker counts a pause of automatic fencing or its end.
func (c *Counters) CountBreaker(change state.Command) {
	if _, pause := change.(state.PauseFencing); pause {
		c.Trips.Add(1)
	} else {
		c.Resumes.Add(1)
	}
}
