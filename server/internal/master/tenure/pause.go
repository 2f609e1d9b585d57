package tenure

import (
	"time"

	"lock_gulmd/server/internal/state"
)

// PauseWatch tells one loop how long ago the operator's pause of fencing has ended. The operator may resume the moment that the
// network is back, so missing nodes need time to reconnect afterwards.
type PauseWatch struct {
	// lastedUntil is the latest time until which such a pause may have lasted, zero if no look has found one.
	lastedUntil time.Time
	// found: the last look found such a pause. The next one can be a slow commit later.
	found bool
}

// Note records one look at the state.
func (w *PauseWatch) Note(b state.Breaker) {
	if w.found {
		w.lastedUntil = time.Now()
	}
	w.found = b.Paused && b.Operator != ""
}

// Since returns the time since the end of the pause, which is longer than any wait if there was none.
func (w *PauseWatch) Since() time.Duration { return time.Since(w.lastedUntil) }
