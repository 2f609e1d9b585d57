package timing

import (
	"context"
	"time"
)

// PollPause returns the time until the multiple of period that is nearest to one period from now. It is between half a period and one and
// a half, whatever happens to the wall clock, so do not use it for a deadline.
func PollPause(period time.Duration) time.Duration {
	now := time.Now()
	return now.Add(period).Round(period).Sub(now)
}

// SleepToPoll waits for Pause and returns true, or returns false as soon as ctx has ended.
func SleepToPoll(ctx context.Context, period time.Duration) bool {
	return Sleep(ctx, PollPause(period))
}
