//go:build e2e

package election

import (
	"testing"
	"time"
)

func TestRestraint_FailedAttemptsCountInAnOldTerm(t *testing.T) {
	const expiry = 6 * time.Second
	var r Restraint
	now := time.Unix(1e9, 0)
	r.Observe(now, 1, false, expiry)
	now = now.Add(time.Hour)
	for attempt := range maxAttempts + 1 {
		now = now.Add(time.Second)
		r.Observe(now, 1, false, expiry)
		if got := r.Attempt(now, expiry); got != (attempt < maxAttempts) {
			t.Errorf("attempt %d is permitted: %v", attempt+1, got)
		}
	}
}
