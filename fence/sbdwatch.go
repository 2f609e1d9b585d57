package fence

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// slotPoll is the pause between two reads of a slot while the agent runs. One read at the end would not do: a node
// that is back before msgwait has passed clears its slot.
const slotPoll = time.Second

// runWatched runs fence_sbd, and fails the attempt unless the slot has shown its message. The agent also succeeds if
// it could not write, or if another process has overwritten the message with a ping.
func (t *sbdTool) runWatched(ctx context.Context, j job) (Attempt, bool) {
	var (
		wg      sync.WaitGroup
		reached atomic.Int64
		pinged  atomic.Bool
	)
	running, ended := context.WithCancel(ctx)
	for _, disk := range t.disks {
		wg.Go(func() {
			seen := t.watch(ctx, running, disk)
			if seen[slotReset] {
				reached.Add(1)
			}
			if seen[slotPing] {
				pinged.Store(true)
			}
		})
	}
	a, started := t.rd.runner.runJob(ctx, t.rd.plan.Node, j)
	ended()
	wg.Wait()

	switch n := int(reached.Load()); {
	case !a.Outcome.OK():
	case ctx.Err() != nil:
		a.fail(OutcomeCancelled, fmt.Sprintf("stopped: %v", context.Cause(ctx)))
	case pinged.Load():
		a.fail(OutcomeNotBelieved, "another process has pinged slot "+t.slot+", which may have erased the reset message")
	case n <= len(t.disks)/2:
		a.fail(OutcomeNotBelieved, fmt.Sprintf(
			"the agent reported success, but the reset message was seen on %d of %d disks: check that this machine can write to them", n, len(t.disks)))
	}
	return a, started
}

// watch returns the messages that the slot on a disk shows until running ends, and right after that.
func (t *sbdTool) watch(ctx, running context.Context, disk string) map[string]bool {
	seen := map[string]bool{}
	for last := false; !last; {
		last = pause(running, slotPoll) != nil
		if held, err := t.message(ctx, disk); err == nil {
			seen[held] = true
		}
	}
	return seen
}

// runJob runs an agent, and for a fence by SBD watches the slot meanwhile.
func (rd *round) runJob(ctx context.Context, j job, m Metadata) (Attempt, bool) {
	if s := j.step; s.isSBD() && s.cuts() && j.action == s.Action() {
		return rd.sbdTool(j.method, s, m).runWatched(ctx, j)
	}
	return rd.runner.runJob(ctx, rd.plan.Node, j)
}
