package master

import (
	"sync"
	"time"
)

// The slowest round of the last ten minutes is reported.
const (
	roundSlots = 10
	roundSlot  = time.Minute
)

// rounds records how long rounds to a majority took: commits of the master's own
// commands, and confirmations that it is the master.
type rounds struct {
	mu      sync.Mutex
	slowest [roundSlots]time.Duration // newest slot first
	slot    time.Time                 // beginning of the newest slot
}

// record adds a round that succeeded.
func (r *rounds) record(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance(time.Now())
	r.slowest[0] = max(r.slowest[0], took)
}

// advance drops slots that are too old, until the newest one contains now. The caller
// holds mu.
func (r *rounds) advance(now time.Time) {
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

// worst returns the slowest round of the last ten minutes, 0 if there was none.
func (r *rounds) worst() (worst time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance(time.Now())
	for _, d := range r.slowest {
		worst = max(worst, d)
	}
	return worst
}
