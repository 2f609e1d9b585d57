//go:build e2e

package noded

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

const deckSlots = 2

// recipes is what the checks of coprocesses and elections know. The disk checks the slots, like any other lock.
type recipes struct {
	mu sync.Mutex
	// served has the locks of the coprocesses that run.
	served map[*app]*client.Lock
	// leaders has all that have led or were seen, by token, and began has when the function of each was called.
	leaders map[uint64]client.Leader
	began   map[uint64]time.Time
}

// runRecipes keeps applications of one kind running on all nodes, beside the steps. They check something only in a crowd, which
// single steps would seldom draw.
func (w *room) runRecipes(ctx context.Context) {
	rnd := w.seed.Rand("recipes")
	r := &recipes{served: map[*app]*client.Lock{}, leaders: map[uint64]client.Leader{}, began: map[uint64]time.Time{}}
	kinds := map[string][]func(*room, *app){
		"slots": {(*room).useSlot, (*room).useSlot}, "coprocesses": {r.serve, r.serve, r.serve}, "leaders": {r.lead, r.watch},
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

func (r *recipes) lead(w *room, u *app) {
	value := strings.Repeat(u.name, 1+u.rnd.IntN(8))
	_ = client.Lead(u.ask, u.lock.name, func(ctx context.Context, token uint64) error { // it fails if its machine does
		r.note(w, client.Leader{Token: token, Node: u.machine.name, Value: value})
		r.mu.Lock()
		for earlier := range r.began {
			if earlier >= token && u.ask.Err() == nil {
				w.t.Errorf("%s leads with token %d after token %d", u.name, token, earlier)
			}
		}
		r.began[token] = time.Now()
		r.mu.Unlock()
		w.writeAWhile(ctx, u)
		return nil
	}, u.runOptions(client.WithAnnounce(value))...)
}

// note checks that leaders and watchers agree on what a token stands for.
func (r *recipes) note(w *room, l client.Leader) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known, ok := r.leaders[l.Token]; ok && known != l {
		w.t.Errorf("one token stands for %+v and for %+v", known, l)
	}
	r.leaders[l.Token] = l
}

// watch judges each result at the moment when the next one replaces it, or the watcher ends.
func (r *recipes) watch(w *room, u *app) {
	u.careful = true
	var newest uint64
	var believed atomic.Uint64
	defer context.AfterFunc(u.ask, func() { r.checkFresh(w, u, believed.Load()) })()
	for l, err := range client.WatchLeader(u.ask, u.lock.name, u.runOptions()...) {
		if err != nil {
			return
		}
		r.checkFresh(w, u, believed.Swap(l.Token))
		if l.Token == 0 {
			continue
		}
		w.hit("leader seen")
		r.note(w, l)
		if l.Token < newest {
			w.t.Errorf("%s sees token %d after %d", u.name, l.Token, newest)
		}
		newest = l.Token
	}
}

// checkFresh fails if a watcher believes in a leader long after a later one has begun. believed is 0 for none.
func (r *recipes) checkFresh(w *room, u *app, believed uint64) {
	limit := w.longestExpiry()*2/3 + 10*time.Millisecond // for so long a watcher may rely on an answer, with a margin for the timers
	r.mu.Lock()
	defer r.mu.Unlock()
	for token, began := range r.began {
		if believed != 0 && token > believed && time.Since(began) > limit {
			w.t.Errorf("%s takes token %d for the leader's, %v after token %d began to lead", u.name, believed, time.Since(began), token)
		}
	}
}
