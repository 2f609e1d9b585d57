package job

import (
	"time"
)

// Terms are what the node daemon needs to end the commands of one call of RunLocked, and to report that.
type Terms struct {
	Lockspace, Lock string
	// Token is that of the lock when the call began.
	Token uint64
	// Only is client.WithCommandOnly.
	Only bool
	// Lease is that of the lockspace, and MaxTime is client.WithMaxTime. Each is 0 for none.
	Lease, MaxTime time.Duration
}

// timeLeftMs returns the shortest rest of the maximum run times of these and the enclosing jobs: at least 1, or 0 if none has one.
func (j *Jobs) timeLeftMs() (shortest int64) {
	for ; j != nil; j = j.outer {
		if j.MaxTime == 0 {
			continue
		}
		left := max((j.MaxTime - time.Since(j.firstStart())).Milliseconds(), 1)
		if shortest == 0 || left < shortest {
			shortest = left
		}
	}
	return shortest
}
