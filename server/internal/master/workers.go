package master

import (
	"context"
	"sync"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// RunWorkers keeps one worker running for each incarnation that list returns. It compares
// them again after each change of the state, so a missed message can delay a worker but
// never lose one.
func (t *term) RunWorkers(ctx context.Context, list func(*state.State) []member.NodeID, work func(context.Context, member.NodeID)) error {
	watcher := t.m.cfg.Hub.Watch()
	defer t.m.cfg.Hub.Unwatch(watcher)
	workers := map[member.NodeID]context.CancelFunc{}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	for {
		var ids []member.NodeID
		t.m.cfg.Machine.View(func(s *state.State) { ids = list(s) })
		reconcileWorkers(ctx, &wg, workers, ids, work)

		select {
		case <-ctx.Done():
			return nil
		case <-watcher.Wake():
		}
		if _, err := watcher.Take(); err != nil {
			return nil // closed: the term ends
		}
	}
}

// reconcileWorkers starts and stops workers so that there is one for each of incarnations.
func reconcileWorkers(
	ctx context.Context, wg *sync.WaitGroup, workers map[member.NodeID]context.CancelFunc, ids []member.NodeID,
	work func(context.Context, member.NodeID),
) {
	wanted := make(map[member.NodeID]bool, len(ids))
	for _, l := range ids {
		wanted[l] = true
		if workers[l] != nil {
			continue
		}
		workerCtx, stop := context.WithCancel(ctx)
		workers[l] = stop
		wg.Go(func() {
			defer stop()
			work(workerCtx, l)
		})
	}

	for l, stop := range workers {
		if !wanted[l] {
			stop()
			delete(workers, l)
		}
	}
}
