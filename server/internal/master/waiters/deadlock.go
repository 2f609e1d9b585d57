package waiters

import (
	"context"
	"slices"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

const (
	// searchPause is the wait before a search for deadlocks, and so the least time
	// between two: most waits are over by then.
	searchPause = 100 * time.Millisecond
	// quickBudget bounds a search that blocks the state, to well below a millisecond.
	// A search that needs more runs on a copy, with fullBudget and after fullPause.
	quickBudget = 1 << 12
	fullBudget  = 1 << 22
	fullPause   = time.Second
	// stepsPerRange and stepsPerRequest are added to fullBudget for the steps over byte ranges, so that no file is too large.
	stepsPerRange   = 16
	stepsPerRequest = 256
	// longestCycle is up to how many waits a denial carries for the state to check. A longer cycle would take too long there, and
	// might not fit into a log entry; it is only checked that the victim still waits.
	longestCycle = 1024
)

// deadlock is a cycle of waiting requests and its description.
type deadlock struct {
	lock.Cycle
	text string
}

// DenyDeadlocks searches for deadlocks whenever the waiting requests have changed, and
// denies one request of each. The state checks the cycle again, so a denial that comes
// too late has no effect.
func (t *Waiters) DenyDeadlocks(ctx context.Context) error {
	var unresolved []string // descriptions of deadlocks that were logged already
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.wakeups.deadlocks:
		}
		if !timing.Sleep(ctx, searchPause) {
			return nil
		}

		cycles, complete := t.quickSearch()
		if !complete {
			if !timing.Sleep(ctx, fullPause) {
				return nil
			}
			cycles = t.fullSearch()
		}
		var err error
		if unresolved, err = t.resolveDeadlocks(ctx, cycles, unresolved); err != nil {
			return err
		}
	}
}

// quickSearch searches while the state is blocked. It reports whether it found all
// deadlocks within its budget.
func (t *Waiters) quickSearch() (cycles []deadlock, complete bool) {
	t.View(func(s *state.State) { cycles, complete = searchDeadlocks(s, quickBudget, quickBudget) })
	return cycles, complete
}

// fullSearch searches a copy of the state.
func (t *Waiters) fullSearch() []deadlock {
	s := t.clone()
	n := s.Locks().Counts().Ranges
	cycles, complete := searchDeadlocks(s, fullBudget, fullBudget+stepsPerRange*n.Ranges+stepsPerRequest*n.Waiting)
	if !complete {
		t.Log.Warn("too many requests wait to find all deadlocks among them")
	}
	return cycles
}

func searchDeadlocks(s *state.State, budget, rangeSteps int) (cycles []deadlock, complete bool) {
	list, complete := s.Locks().DeadlocksWithin(budget, rangeSteps, false)
	for _, c := range list {
		cycles = append(cycles, deadlock{c, s.DescribeCycle(c.Waits)})
	}
	return cycles, complete
}

// resolveDeadlocks denies one request of each deadlock. It returns the descriptions of
// those in which every request opted out, and logs them unless they are in logged.
func (t *Waiters) resolveDeadlocks(ctx context.Context, cycles []deadlock, logged []string) (unresolved []string, err error) {
	for i := range cycles {
		c := &cycles[i]
		d, ok := c.Denial()
		if !ok {
			unresolved = append(unresolved, c.text)
			if !slices.Contains(logged, c.text) {
				t.Log.Warn("deadlock cannot be resolved: every request opted out of being cancelled", "reason", c.text)
			}
			continue
		}

		if len(d.Cycle) > longestCycle {
			d.Cycle = nil
		}
		denied, err := t.deny(ctx, state.Deny{
			Term: t.Number, Session: uint64(d.Session), Lock: d.ID, Since: d.Since, Reason: d.Reason, Cycle: d.Cycle,
		})
		if err != nil {
			return unresolved, err
		}
		if denied {
			t.Metrics.Deadlocks.Inc()
			t.Log.Info("deadlock resolved, the youngest request is denied", "reason", c.text)
		}
	}
	return unresolved, nil
}
