package joblock

import (
	"context"
	"fmt"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// resumePeriod is how often a job on a drained node asks again. It has no session meanwhile, so the node daemon can stop.
const resumePeriod = 250 * time.Millisecond

// ErrDrained is how a node daemon rejects the login of a job. No other login fails with ErrTryFailed.
var ErrDrained = gulmerr.New(gulmerr.ErrTryFailed, "this node is drained")

// AwaitResume returns nil when a job on a drained node is to ask again. If its wait is over, the error is that for a lock that is not free.
func (t *Terms) AwaitResume(ctx context.Context) error {
	switch {
	case t.Wait == 0:
		return ErrDrained
	case t.Wait > 0 && time.Since(t.Began)+resumePeriod >= t.Wait:
		return fmt.Errorf("%w after %v: %w", gulmerr.ErrTimedOut, t.Wait, ErrDrained)
	case !timing.Sleep(ctx, resumePeriod):
		return fmt.Errorf("%w; waited for: %v", context.Cause(ctx), ErrDrained)
	}
	return nil
}
