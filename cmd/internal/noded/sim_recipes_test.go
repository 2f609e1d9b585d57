package noded

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

const deckSlots = 2

// recipes is what the checks of coprocesses know. The disk checks the slots, like any other lock.
type recipes struct {
	mu sync.Mutex
	// served has the locks of the coprocesses that run.
	served map[*app]*client.Lock
}

// runRecipes keeps applications of one kind running on all nodes, beside the steps. They check something only in a crowd, which
// single steps would seldom draw.
func (w *room) runRecipes(ctx context.Context) {
	rnd := w.seed.Rand("recipes")
	r, e := &recipes{served: map[*app]*client.Lock{}}, newSuccession()
	kinds := map[string][]func(*room, *app){
		"slots": {(*room).useSlot, (*room).useSlot}, "coprocesses": {r.serve, r.serve, r.serve}, "leaders": {e.lead, e.follow},
	}[w.recipe]
	l := lockName{oneOf(rnd, fencedSpace, leasedSpace), "recipe"}
	if w.leasesOnly {
		l.space = leasedSpace
	}
	running := make([]*app, len(kinds)*len(w.nodes))
	for timing.Sleep(ctx, 500*time.Millisecond) {
		for i, u := range running {
			if u == nil || isClosed(u.over) {
				own := w.seed.Rand(fmt.Sprint("recipe ", rnd.Uint64()))
				running[i] = w.startApp(w.nodes[i/len(kinds)], l, own, kinds[i%len(kinds)])
			}
		}
	}
}

// writeAWhile is write for a job that ends by itself.
func (w *room) writeAWhile(ctx context.Context, u *app) {
	defer time.AfterFunc(oneOf(u.rnd, 300*time.Millisecond, time.Second, 3*time.Second, time.Minute), u.cancel).Stop()
	w.write(u, client.LockFrom(ctx))
}

// useSlot writes to the block of its slot, so more than deckSlots holders would be two writers of one block.
func (w *room) useSlot(u *app) {
	u.minHold = oneOf(u.rnd, 0, time.Second)
	_ = client.RunLocked(u.ask, u.lock.name, func(ctx context.Context) error { // it fails if its machine does
		w.hit("slot taken")
		u.lock.name = names.Slots(u.lock.name, deckSlots)[client.SlotFrom(ctx)-1]
		w.writeAWhile(ctx, u)
		return nil
	}, u.runOptions(client.WithSlots(deckSlots), client.WithMinHold(u.minHold))...)
}

// serve is a coprocess. At its grant, it sends a check to each earlier one that still runs. Only with a lease can there be
// one, and only if that holds on.
func (r *recipes) serve(w *room, u *app) {
	u.lock, u.careful = lockName{leasedSpace, oneOf(u.rnd, "x", "y", "z")}, true
	_ = client.RunLocked(u.ask, u.lock.name, func(ctx context.Context) error { // it fails if its machine does
		r.mu.Lock()
		for earlier, lock := range r.served {
			if earlier.lock != u.lock || earlier.ask.Err() != nil || u.ask.Err() != nil {
				continue
			}
			w.hit("check after the lock has moved")
			if runcmd.Answer(lock, "check") == "valid" {
				w.t.Errorf("the check of %s says valid after %s has got the lock", earlier.name, u.name)
			}
		}
		r.served[u] = client.LockFrom(ctx)
		r.mu.Unlock()
		w.granted(w.apps.disk, u, u.lock, client.LockFrom(ctx).Token(), func() bool { return client.LockFrom(ctx).Valid() == nil })
		<-u.ask.Done()
		w.released(u)
		return nil
	}, u.runOptions()...)
}
