package master

import (
	"sync/atomic"

	"lock_gulmd/server/state"
)

// counters count what this process has done and seen as master.
type counters struct {
	expired, forced, ended, reboots, trips, resumes, lies, leases atomic.Uint64
}

// countBreaker counts a pause of automatic fencing or its end.
func (c *counters) countBreaker(change state.Command) {
	if _, pause := change.(state.PauseFencing); pause {
		c.trips.Add(1)
	} else {
		c.resumes.Add(1)
	}
}
