package fcntl

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"lock_gulmd/client"
)

const (
	// slowRefusal is the time after which a refusal is not confirmed: it has waited for a node that does not answer.
	slowRefusal = 3 * time.Second
	// A refusal is confirmed after confirmFactor times as long as it took, but after confirmPause at the latest.
	confirmFactor = 5
	confirmPause  = 500 * time.Millisecond
	// slowClose is how much longer a close is awaited. The whole batch waits meanwhile, so a node spends at most
	// slowBudget on that in a row, and one part in slowShare of its time in the long run.
	slowClose  = 200 * time.Millisecond
	slowBudget = time.Second
	slowShare  = 50
)

// refusals confirms conflicts before they are reported: a close on another node returns before the lock servers know of it.
// Its methods block, and run outside of steps.
type refusals struct {
	// patience is slowClose, or less so that it stays well below Config.Timeout.
	patience time.Duration
	// budget has a token for each millisecond that may be spent on slow closes.
	budget *rate.Limiter
	polls  polls
}

func newRefusals(timeout time.Duration) refusals {
	return refusals{
		patience: min(slowClose, timeout/4),
		budget:   rate.NewLimiter(rate.Every(slowShare*time.Millisecond), int(slowBudget.Milliseconds())),
	}
}

// try is TryRangeLock, and returns ErrTryFailed after confirm.
func (c *refusals) try(ctx context.Context, space *client.Lockspace, by claim, r client.Range) (err error) {
	c.confirm(by.owner, targetOf(by, r, false), func() bool {
		_, err = space.TryRangeLock(ctx, by.name(), r)
		return errors.Is(err, client.ErrTryFailed)
	}, func() bool {
		found, err := space.RangeTest(ctx, by.name(), r)
		return err != nil || isCertain(space, found)
	})
	return err
}

// test is RangeTest, and returns conflicts after confirm.
func (c *refusals) test(ctx context.Context, space *client.Lockspace, by claim, r client.Range) (found []client.RangeConflict, err error) {
	c.confirm(by.owner, targetOf(by, r, true), func() bool {
		found, err = space.RangeTest(ctx, by.name(), r)
		return len(found) > 0 && !isCertain(space, found[:1]) // the kernel is told the first
	}, func() bool { return false })
	return found, err
}

// isCertain reports whether there is a conflict that no close under way can end: the holder is on this node, or has failed.
func isCertain(space *client.Lockspace, found []client.RangeConflict) bool {
	return slices.ContainsFunc(found, func(c client.RangeConflict) bool { return c.Session == space.Node().Session() || c.Retained })
}

// confirm calls conflicts until it reports false, or a close has had time to arrive. For a program that polls it calls it once.
//
// The first call measures the network and the lock servers; in a delegated file it takes microseconds, and causes no pause.
// It cannot measure the closing node, which gets more time unless the conflict is certain.
func (c *refusals) confirm(owner uint64, wanted target, conflicts, certain func() bool) {
	refused := func() bool {
		found := conflicts()
		if !found {
			c.polls.free(wanted)
		}
		return found
	}
	began := time.Now()
	if !refused() || time.Since(began) >= slowRefusal || !c.polls.refused(wanted, owner) {
		return
	}
	defer c.polls.spend(time.Now())
	time.Sleep(min(confirmFactor*time.Since(began), confirmPause).Truncate(time.Millisecond))
	if !refused() || c.budget.Tokens() < float64(c.patience.Milliseconds()) || certain() {
		return
	}
	began = time.Now()
	for pause, waits := c.patience/8, true; waits; pause *= 2 {
		left := c.patience - time.Since(began)
		time.Sleep(min(pause, left))
		waits = refused() && pause < left
	}
	// Never into debt: requests that wait together delay the batch only once.
	c.budget.ReserveN(time.Now(), min(int(time.Since(began).Milliseconds()), max(int(c.budget.Tokens()), 0)))
}
