package tenure

import (
	"sync"
	"time"
)

// The slowest round of the last ten minutes is reported.
const (
	roundSlots = 10
	roundSlot  = time.Minute
)

// Rounds records how long rounds to a majority took: commits of the master's own
// commands, and confirmations that it is the master.
type Rounds struct {
	mu      sync.Mutex
	slowest [roundSlots]time.Duration // newest slot first
	slot    time.Time                 // beginning of the newest slot
}

// Record adds a round that succeeded.
func (r *Rounds) Record(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance(time.Now())
	r.slowest[0] = max(r.slowest[0], took)
}

// advance drops slots that are too old, until the newest one contains now. The caller
// holds mu.
func (r *Rounds) advance(now time.Time) {
	if r.slot.IsZero() {
		r.slot = now
	}
	for n := 0; now.Sub(r.slot) >= roundSlot; n++ {
		if n == roundSlots {
			r.slot = now // all slots are empty by now
			break
		}
		copy(r.slowest[1:], r.slowest[:])
		r.slowest[0] = 0
		r.slot = r.slot.Add(roundSlot)
	}
}

// Worst returns the slowest round of the last ten minutes, 0 if there was none.
func (r *Rounds) Worst() (worst time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance(time.Now())
	for _, d := range r.slowest {
		worst = max(worst, d)
	}
	return worst
}
