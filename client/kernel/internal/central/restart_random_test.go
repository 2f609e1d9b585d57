//go:build e2e

package central

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// TestRestart_random: daemons are killed, connections reset and recoveries interrupted at any message, while users convert between all modes, try, cancel and
// exit. No two hold modes that conflict, every request ends, and in the end no lock is left. At rest, a granted lock that blocks a request
// has had a callback.
func TestRestart_random(t *testing.T) {
	for seed := range gulmtest.Seeds(t, proctest.Size(2, 60)) {
		runLight(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			failWhileUsed(t, seed, c, a, b, func(*rand.Rand) string { return "r" })
			rnd := seed.Rand("callbacks")
			for i := 0; i < 8 && !t.Failed(); i++ {
				contendAcrossRestart(a, b, "r", rnd)
			}
			for _, k := range []*kernel{a, b} {
				k.hold("r").release()
			}
		})
	}
}

// TestRestart_randomReuse: unlocks are answered at once and their numbers go to local locks, while requests take so long that a
// restart loses them. Afterwards another node is refused exactly the locks that the kernel holds.
func TestRestart_randomReuse(t *testing.T) {
	for seed := range gulmtest.Seeds(t, proctest.Size(1, 30)) {
		runLight(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			rnd := seed.Rand("reuse")
			for turn := uint64(1); turn <= 12 && !t.Failed(); turn++ {
				var all []*lkb
				for i := range uint64(4) {
					name := nameOfInode(rnd.IntN(2), turn<<20+i)
					b.holdIn(name, client.NL)
					all = append(all, a.holdIn(name, []client.Mode{client.PR, client.EX}[rnd.IntN(2)]))
				}
				private := turn<<20 + 1<<19
				all = append(all, a.hold(nameOfInode(1, private)))
				held := slices.Clone(all)
				c.Net.SetDelay("n1", c.Master(), 200*time.Millisecond, 0)
				for step := range 1 + rnd.Uint64N(6) {
					i := rnd.IntN(len(held))
					held[i].release()
					held[i] = a.hold(nameOfInode(1, private+1+step))
					all = append(all, held[i])
					if rnd.IntN(6) == 0 { // a recall
						b.lock(held[i].name, client.NL, 0)
					}
					time.Sleep(30 * randomPause(rnd))
				}
				if rnd.IntN(2) == 0 {
					held = useWithoutServers(c, a, held, rnd)
				}
				mend := func() {
					c.Net.SetDelay("n1", c.Master(), 0, 0)
					c.Net.HealAll()
				}
				if rnd.IntN(4) > 0 {
					a.withoutDaemon(mend)
				} else {
					a.disconnect()
					mend()
					a.connect(a.dial(), a.space)
				}
				for _, l := range all {
					isFree := b.lock(l.name, client.EX, flagNoQueue).result() == granted
					if isHeld := slices.Contains(held, l); isFree == isHeld {
						t.Fatalf("%q: held is %t, and so is free", l.name, isHeld)
					}
				}
				for _, l := range held {
					l.release()
				}
			}
		})
	}
}

// useWithoutServers cuts node n1 off, so that its requests stay unsent. Its kernel then unlocks, withdraws new requests and changes
// views. It returns the locks that are still held.
func useWithoutServers(c *gulmtest.Cluster, k *kernel, held []*lkb, rnd *rand.Rand) []*lkb {
	time.Sleep(time.Second) // the unlock of an idle lock needs no answer from the servers
	c.Net.Partition([]string{"n1"}, c.Config.Lock.Servers, gulmtest.Reset)
	for range 1 + rnd.IntN(len(held)) {
		i := rnd.IntN(len(held))
		held[i].release()
		held = slices.Delete(held, i, i+1)
		if rnd.IntN(4) > 0 {
			k.lockFor(7, "withdrawn", randomMode(rnd), 0).forceUnlock()
		}
		time.Sleep(time.Millisecond)
		if rnd.IntN(2) == 0 {
			k.restart(2)
		}
	}
	return held
}

// failWhileUsed runs users of the given names on both kernels, with keepFailing and, for every second seed, keepCutting.
func failWhileUsed(t *testing.T, seed *gulmtest.Seed, c *gulmtest.Cluster, a, b *kernel, name func(*rand.Rand) string) {
	rnd := seed.Rand("restart")
	split := func() *rand.Rand { return rand.New(rand.NewPCG(rnd.Uint64(), 0)) }
	r := &registry{t: t, held: map[string]map[*lkb]client.Mode{}}
	var users, faults sync.WaitGroup
	over := make(chan struct{})
	for _, k := range []*kernel{a, b} {
		k.linux = []linux{linux612, linux612, linux613, linux70}[rnd.IntN(4)]
		if rnd.IntN(4) == 0 {
			k.dropDirectory()
		}
		for range 2 {
			own := split()
			users.Go(func() {
				for i := 0; i < 25 && !t.Failed(); i++ {
					r.useAnyhow(k, name(own), own)
				}
			})
		}
		own := split()
		faults.Go(func() { k.keepFailing(over, own) })
	}
	if seed.N%2 == 0 {
		faults.Go(func() { keepCutting(c, over, seed.Rand("cuts")) })
	}
	users.Wait()
	close(over)
	faults.Wait()
}

// keepCutting separates nodes from the lock servers for moments, in which their requests stay unsent, until over is closed.
func keepCutting(c *gulmtest.Cluster, over <-chan struct{}, rnd *rand.Rand) {
	for {
		select {
		case <-over:
			return
		case <-time.After(time.Duration(rnd.IntN(300)) * time.Millisecond):
		}
		c.Net.Partition(gulmtest.Deal(rnd, c.NodeNames(), 1), c.Config.Lock.Servers, gulmtest.Reset)
		time.Sleep(randomPause(rnd))
		c.Net.HealAll()
	}
}

// contendAcrossRestart makes requests for a shared resource before and during an outage of a's daemon, and then cancels them one by one.
// Unlike the users of failWhileUsed, these keep their locks, so a lost callback shows.
func contendAcrossRestart(a, b *kernel, name string, rnd *rand.Rand) {
	const rest = 200 * time.Millisecond
	shared := []client.Mode{client.CR, client.CW, client.PR}[rnd.IntN(3)]
	all := []*lkb{a.holdIn(name, shared), a.holdIn(name, shared), b.holdIn(name, shared)}
	var steps []func()
	for _, l := range all[:1+rnd.IntN(len(all))] {
		steps = append(steps, func() { l.convert(randomMode(rnd), []uint32{0, uint32(client.NoVictim)}[rnd.IntN(2)]) })
	}
	for _, flags := range []client.Flag{0, 0, notifyingTry} {
		steps = append(steps, func() { all = append(all, b.lock(name, randomMode(rnd), uint32(flags))) })
	}
	take := func(order []int) {
		for _, i := range order {
			steps[i]()
			time.Sleep(rest)
		}
	}
	order, before := rnd.Perm(len(steps)), rnd.IntN(3)
	take(order[:before])
	a.losing(func() { take(order[before:]) })
	time.Sleep(rest)
	for _, l := range all {
		wantCallbacks(all)
		l.cancel()
		time.Sleep(rest)
	}
	for _, l := range all {
		l.forceUnlock()
	}
	time.Sleep(rest)
}

// wantCallbacks checks the locks of a resource at rest: one that is granted and blocks a request has had a callback.
func wantCallbacks(all []*lkb) {
	var wanted []client.Mode
	for _, l := range all {
		l.mu.Lock()
		if l.pending {
			wanted = append(wanted, l.requested)
		}
		l.mu.Unlock()
	}
	for _, l := range all {
		l.mu.Lock()
		isIdle := l.queue == isGranted && !l.pending
		if isIdle && !l.calledBack && slices.ContainsFunc(wanted, func(m client.Mode) bool { return conflicts[l.held][m] }) {
			l.t.Errorf("member %d, %q: no callback for lock %d in %v, although requests for %v wait", l.node, l.name, l.id, l.held, wanted)
		}
		l.mu.Unlock()
	}
}

// keepFailing kills the daemon, resets its connection or stops the kernel at random messages, until over is closed and a recovery is complete.
func (k *kernel) keepFailing(over <-chan struct{}, rnd *rand.Rand) {
	failed := make(chan struct{}, 1)
	arm := func() {
		left, kills := 1+rnd.IntN(70), rnd.IntN(4) > 0
		k.mu.Lock()
		defer k.mu.Unlock()
		k.onPacket = func() {
			if left--; left > 0 {
				return
			}
			if k.onPacket, k.interrupted = nil, true; kills {
				k.cut()
			}
			k.changed.Broadcast()
			failed <- struct{}{}
		}
	}
	arm()
	for turn := uint32(2); ; turn++ {
		isOver := false
		select {
		case <-failed:
		case <-over:
			isOver = true
		}
		k.mu.Lock()
		isCut := k.conn == nil
		k.onPacket = nil
		k.mu.Unlock()
		if isCut {
			isKilled := rnd.IntN(2) == 0
			if isKilled {
				k.kill()
			}
			time.Sleep(time.Duration(rnd.IntN(30)) * time.Millisecond)
			k.mu.Lock()
			k.backlog = k.backlog[rnd.IntN(len(k.backlog)+1):]
			k.mu.Unlock()
			k.reconnect(isKilled)
		}
		if !isOver {
			arm()
		}
		if k.restart(turn); isOver {
			return
		}
	}
}

// reconnect ends an outage, and leaves the recovery to its caller.
func (k *kernel) reconnect(isKilled bool) {
	if isKilled {
		k.kill = k.daemon()
		return
	}
	k.attach(k.dial(), k.space)
	select {
	case <-k.space.Lost():
	case <-time.After(time.Second): // the master got no message over the connection before
	}
}

// randomMode prefers the modes between which Linux converts in a special way.
func randomMode(rnd *rand.Rand) client.Mode {
	return []client.Mode{client.PR, client.CW, client.PR, client.CW, client.PR, client.CW, client.NL, client.CR, client.PW, client.EX}[rnd.IntN(10)]
}

// useAnyhow takes a lock, converts it a few times, and ends it.
func (r *registry) useAnyhow(k *kernel, name string, rnd *rand.Rand) {
	l := k.lockFor([]uint32{0, 7}[rnd.IntN(2)], name, randomMode(rnd), []uint32{0, 0, flagNoQueue}[rnd.IntN(3)])
	k.mu.Lock()
	l.losesCancels = true
	k.mu.Unlock()
	result, exited := r.awaitOrGiveUp(l, rnd, false)
	if exited || result != granted {
		return
	}
	for range rnd.IntN(6) {
		before := l.mode()
		r.set(l, before)
		time.Sleep(time.Duration(rnd.IntN(10)) * time.Millisecond)
		mode := randomMode(rnd)
		flags := []client.Flag{0, 0, 0, flagNoQueue, client.NoVictim, client.DemoteOnDeadlock}[rnd.IntN(6)]
		if before == client.NL && flags == 0 && mode != client.PR {
			flags = notifyingTry
		}
		switch {
		case flags == client.DemoteOnDeadlock:
			r.set(l, client.NL)
		case between(before, mode):
			r.set(l, client.CR)
		default:
			r.set(l, min(before, mode))
		}
		l.convert(mode, uint32(flags))
		if result, exited = r.awaitOrGiveUp(l, rnd, flags == client.NoVictim); exited {
			return
		}
		if result == -1 || result == canceled && l.doubtful { // see "Restart of the process" in DESIGN.md
			break
		}
		if r.set(l, l.mode()); result == deadlock {
			break
		}
	}
	r.set(l, client.NL)
	l.release()
}

// awaitOrGiveUp returns the result of a request that its user may cancel, or leave by an exit.
func (r *registry) awaitOrGiveUp(l *lkb, rnd *rand.Rand, mustGiveUp bool) (result int32, exited bool) {
	if !mustGiveUp && rnd.IntN(3) > 0 {
		return l.result(), false
	}
	for cancels := rnd.IntN(4) > 0; ; cancels = false {
		select {
		case result = <-l.results:
			return result, false
		case <-time.After(time.Duration(rnd.IntN(3)*rnd.IntN(8)) * time.Millisecond):
		}
		if !cancels {
			r.set(l, client.NL)
			l.forceUnlock()
			return 0, true
		}
		if l.cancel(); rnd.IntN(8) > 0 {
			return l.result(), false
		}
	}
}
