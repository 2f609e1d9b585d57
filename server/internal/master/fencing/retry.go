package fencing

import (
	"context"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
)

// configurationCheck is how often a pending fence checks whether the configuration has changed.
const configurationCheck = time.Second

// fencePause returns the wait after all fence methods of a node failed in the given round
// (0, 1, ...).
func (f *Fencing) fencePause(round int) time.Duration {
	lock := &f.Cluster().Lock
	backoff := fence.Backoff{First: lock.FenceRetryPause, Max: lock.FenceRetryPauseMax}
	return backoff.Pause(round + 2) // it counts the rounds to come from 1
}

// pauseFence waits for d, or until the configuration differs from the one before the failed round: that may be what the fence needs.
func (f *Fencing) pauseFence(ctx context.Context, d time.Duration, before *ccs.Config) {
	ctx, stop := f.whileConfigured(ctx, before)
	defer stop()
	timing.Sleep(ctx, d)
}

// whileConfigured returns a context that ends when the configuration differs from the given one, and the function that releases it.
func (f *Fencing) whileConfigured(ctx context.Context, c *ccs.Config) (_ context.Context, stop func()) {
	return whileTrue(ctx, configurationCheck, context.Canceled, func() bool { return f.Cluster() == c })
}
