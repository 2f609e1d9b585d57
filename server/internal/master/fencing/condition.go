package fencing

import (
	"context"
	"sync"
	"time"

	"lock_gulmd/proto/timing"
)

// whileTrue returns a context that ends with cause when holds is false, and the function that releases it. It calls holds at
// once, and then in each period.
func whileTrue(ctx context.Context, period time.Duration, cause error, holds func() bool) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	check := func() {
		if !holds() {
			cancel(cause)
		}
	}
	check()
	var wg sync.WaitGroup
	wg.Go(func() {
		for timing.Sleep(ctx, period) {
			check()
		}
	})
	return ctx, func() { cancel(nil); wg.Wait() }
}
