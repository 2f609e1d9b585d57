// Package poll lets the periodic checks of a server share their wake-ups. Waking an idle process costs more than most checks do.
package poll

import (
	"context"
	"time"

	"lock_gulmd/proto/timing"
)

// Pause returns the time until the multiple of period that is nearest to one period from now. It is between half a period and one and
// a half, whatever happens to the wall clock, so do not use it for a deadline.
func Pause(period time.Duration) time.Duration {
	now := time.Now()
	return now.Add(period).Round(period).Sub(now)
}

// Sleep waits for Pause and returns true, or returns false as soon as ctx has ended.
func Sleep(ctx context.Context, period time.Duration) bool { return timing.Sleep(ctx, Pause(period)) }
