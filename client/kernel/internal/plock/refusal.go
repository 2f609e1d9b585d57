package plock

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
)

const (
	// slowRefusal is the time after which a refusal is not confirmed: it has waited for a node that does not answer.
	slowRefusal = 3 * time.Second
	// A refusal is confirmed after confirmFactor times as long as it took, but after confirmPause at the latest.
	confirmFactor = 5
	confirmPause  = 500 * time.Millisecond
	// slowClose is how long a close is awaited on a node that has had no conflict for quietTime. The whole batch
	// waits meanwhile, so their ratio bounds what other callers lose.
	slowClose = 200 * time.Millisecond
	quietTime = 10 * time.Second
)

// refusals confirms conflicts before they are reported: a close on another node returns before the lock servers know of it.
// Its methods block, and run outside of steps.
type refusals struct {
	// last is when a conflict was last confirmed, nil if never. A certain one does not end a quiet time.
	last atomic.Pointer[time.Time]
}

// quiet reports whether a conflict is rare enough to wait for a slow close.
func (c *refusals) quiet() bool {
	last := c.last.Load()
	return last == nil || time.Since(*last) >= quietTime
}

// try is TryRangeLock, and returns ErrTryFailed only for a confirmed conflict.
func (c *refusals) try(ctx context.Context, space *client.Lockspace, name string, r client.Range) (err error) {
	c.confirm(func() bool {
		_, err = space.TryRangeLock(ctx, name, r)
		return errors.Is(err, client.ErrTryFailed)
	}, func() bool {
		found, err := space.RangeTest(ctx, name, r)
		return err != nil || isCertain(space, found)
	})
	return err
}

// test is RangeTest, and returns only confirmed conflicts.
func (c *refusals) test(ctx context.Context, space *client.Lockspace, name string, r client.Range) (found []client.RangeConflict, err error) {
	c.confirm(func() bool {
		found, err = space.RangeTest(ctx, name, r)
		return len(found) > 0 && !isCertain(space, found)
	}, func() bool { return false })
	return found, err
}

// isCertain reports whether there is a conflict that no close under way can end: the holder is on this node, or has failed.
func isCertain(space *client.Lockspace, found []client.RangeConflict) bool {
	return len(found) > 0 && (found[0].Session == space.Node().Session() || found[0].Retained)
}

// confirm calls refused until it reports false, or a close has had time to arrive.
//
// The first call measures the network and the lock servers; in a delegated file it takes microseconds, and causes no pause.
// It cannot measure the closing node, for which slowClose allows unless the conflict is certain.
func (c *refusals) confirm(refused, certain func() bool) {
	began := time.Now()
	if !refused() || time.Since(began) >= slowRefusal {
		return
	}
	time.Sleep(min(confirmFactor*time.Since(began), confirmPause).Truncate(time.Millisecond))
	if !refused() {
		return
	}
	for pause := slowClose / 8; c.quiet() && time.Since(began) < slowClose; pause *= 2 {
		if certain() {
			return
		}
		time.Sleep(min(pause, slowClose-time.Since(began)))
		if !refused() {
			return
		}
	}
	now := time.Now()
	c.last.Store(&now)
}
