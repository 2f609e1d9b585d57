package noded

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

const deckSlots = 2

// recipes is what the checks of coprocesses know. The disk checks the slots, like any other lock.
type recipes struct {
	mu sync.Mutex
	// served has the locks of the coprocesses that run.
	served map[*app]*client.Lock
	// granted has the ID of the newest lock of a script, by its name and machine.
	granted map[lockName]map[*machine]string
}

// runRecipes keeps applications of one kind running on all nodes, beside the steps. They check something only in a crowd, which
// single steps would seldom draw.
func (w *room) runRecipes(ctx context.Context) {
	rnd := w.seed.Rand("recipes")
	r, e := &recipes{served: map[*app]*client.Lock{}, granted: map[lockName]map[*machine]string{}}, newSuccession()
	kinds := map[string][]func(*room, *app){
		"slots": {(*room).useSlot, r.script}, "coprocesses": {r.serve, r.serve, r.serve, r.script, r.script}, "leaders": {e.lead, e.follow},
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

// serve is an application that checks its lock. At its grant, it has each earlier one checked that still runs. Only with a lease can there be
// one, and only if that holds on.
func (r *recipes) serve(w *room, u *app) {
	u.lock, u.careful, u.leased = lockName{leasedSpace, oneOf(u.rnd, "x", "y", "z")}, true, true
	_ = client.RunLocked(u.ask, u.lock.name, func(ctx context.Context) error { // it fails if its machine does
		r.mu.Lock()
		for earlier, lock := range r.served {
			if earlier.lock != u.lock || earlier.ask.Err() != nil || u.ask.Err() != nil {
				continue
			}
			w.hit("check after the lock has moved")
			if lock.Valid() == nil {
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

// lineClient returns how a process asks its node daemon in the line protocol.
func (m *machine) lineClient(p *simulated) *line.Client {
	var cfg client.Config
	m.asProgram(p, "", client.ReleaseLocks, 0)(&cfg)
	return &line.Client{Socket: cfg.Socket, Dial: cfg.Dialer}
}

// script has the node daemon take its lock, and writes until it is done or killed. In the recipe with slots it shares them with the library.
func (r *recipes) script(w *room, u *app) {
	u.minHold = oneOf(u.rnd, 0, time.Second)
	u.isScript.Store(true)
	slots := map[bool]int{true: deckSlots, false: 1}[w.recipe == "slots"]
	flags := []string{"--lock", u.lock.name, "--lockspace", u.lock.space, "--slots", fmt.Sprint(slots), "--min-hold", u.minHold.String()}
	if lease := u.lock.options(w.lease).Lease; lease != 0 {
		flags = append(flags, "--lease", lease.String())
	}
	o, err := line.Parse(append(flags, oneOf(u.rnd, nil, nil, []string{"--wait", "0"}, []string{"--wait", "2s"})...))
	if err != nil {
		w.t.Fatal(err)
	}
	daemon := u.machine.lineClient(u.simulated)
	g, err := daemon.Take(u.ask, o, nil)
	if err != nil {
		return
	}
	_ = g.Conn.Close()
	w.hit("script granted")
	u.lock.name = names.Slots(u.lock.name, slots)[g.Slot-1]
	r.checkEarlier(w, u, g.ID)
	defer time.AfterFunc(oneOf(u.rnd, 300*time.Millisecond, time.Second, 3*time.Second, time.Minute), u.cancel).Stop()
	w.writeWith(u, g.Token)
	if u.machine.ctx.Err() == nil && u.signalledAt.Load() == nil && u.rnd.IntN(4) > 0 { // else it exits without a release
		_ = daemon.End(line.Release, g.ID, "") // it fails in an outage
	}
}

// checkEarlier has the earlier grants of a script's lock checked, each by another process of its machine.
func (r *recipes) checkEarlier(w *room, u *app, id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.granted[u.lock] == nil {
		r.granted[u.lock] = map[*machine]string{}
	}
	for _, node := range w.nodes {
		if m := w.live(node); r.granted[u.lock][m] != "" {
			earlier, checker := r.granted[u.lock][m], m.start()
			w.running.Go(func() {
				defer m.end(checker)
				if m.lineClient(checker).Check(earlier) == line.Valid {
					w.t.Errorf("a check on %s says valid after %s has got the lock", m.name, u.name)
				}
			})
		}
	}
	r.granted[u.lock][u.machine] = id
}
