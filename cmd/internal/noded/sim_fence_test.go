package noded

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

// mostUndone is how often a fence may start a machine again that it has stopped: a failover can lose the record of an off.
const mostUndone = 2

// fences is what a room knows of the work of the real fence runner.
type fences struct {
	mu sync.Mutex
	// undone counts, for each machine, the offs that an on of its pending fence has followed. stopped has those without an on yet.
	undone  map[string]int
	stopped map[string]bool
	// rounds counts those that are under way.
	rounds map[string]int
	// copies has the first instances of the machines that run twice.
	copies map[string]*firstInstance
}

// drawMethods gives most layouts the real fence runner.
func (l *layout) drawMethods(rnd *rand.Rand) {
	switch {
	case l.leasesOnly || rnd.IntN(8) == 0:
	case l.watchdogs && rnd.IntN(2) == 0:
	case l.watchdogs:
		l.methods = oneOf(rnd, "bmc", "bmc", "hypervisor")
		l.virtual = l.methods == "hypervisor"
	case l.virtual:
		l.methods = oneOf(rnd, "hypervisor", "cloud", "cloud", "hypervisor cloud")
		l.stopTime = oneOf(rnd, 0, anyOrder(rnd, 2*time.Second, 20*time.Second))
	default:
		l.methods = oneOf(rnd, "bmc", "pdu", "bmc pdu", "pdu bmc")
	}
	l.powersOn = l.powersOn || l.methods != ""
}

// plugFencing gives the servers the fence methods of the layout.
func (w *room) plugFencing(opt *gulmtest.ClusterOptions) {
	w.fences = fences{undone: map[string]int{}, stopped: map[string]bool{}, rounds: map[string]int{}, copies: map[string]*firstInstance{}}
	f := &gulmtest.Fencing{StopTime: w.stopTime, Guests: w, OnRound: w.onRound, OnSwitch: w.onSwitch}
	for device := range strings.FieldsSeq(w.methods) {
		f.Methods = append(f.Methods, gulmtest.Device(device))
	}
	if w.watchdogs {
		w.guard = &guard{outage: &outage{simulation: w.simulation}, found: w.t, reset: w.resetByWatchdog}
		w.guard.change = func(s *Settings) { s.WatchdogFeedIdle = w.feedsIdle && !slices.Contains(w.servers, s.Name) } // as the status advises
		f.Methods = append(f.Methods, gulmtest.Watchdog)
	}
	if len(f.Methods) > 0 {
		opt.Fencing = f
	}
}

// onRound fails the test if a round succeeds although the boot that it began with goes on. Only a watchdog may leave a machine
// running, if that has no locks.
func (w *room) onRound(plan fence.Plan) func(error) {
	f, name, victim := &w.fences, plan.Node, w.machine(plan.Node)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rounds[name]++
	return func(err error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.rounds[name]--; err != nil {
			w.hit("round of a fence failed")
			return
		}
		w.hit("round of a fence succeeded")
		delete(f.undone, name)
		delete(f.stopped, name)
		if victim != nil && victim.ctx.Err() == nil && (!w.watchdogs || w.virtual) {
			w.t.Errorf("%s counts as fenced, although it has not stopped", name)
		}
	}
}

// onSwitch fails the test if a fence keeps starting the machine that it has stopped.
func (w *room) onSwitch(name string, on bool) {
	f := &w.fences
	f.mu.Lock()
	defer f.mu.Unlock()
	if on && f.stopped[name] && f.rounds[name] > 0 {
		if f.undone[name]++; f.undone[name] > mostUndone {
			w.t.Errorf("the fence of %s has undone its own off %d times", name, f.undone[name])
		}
	}
	f.stopped[name] = !on
}

// firstInstance is a virtual machine whose host is cut off, while another host has started it again. It needs no goroutines: it
// reaches only the storage, and keeps writing under the locks that it had.
type firstInstance struct{ locks []lockName }

// copyStep restarts a virtual machine elsewhere. Only a fence stops its first instance.
func (w *room) copyStep(s step) bool {
	needsFence := func(u *app) bool {
		isSteady := u.held.Load() != nil && !u.direct.Load() && u.held.Load().Valid() == nil
		return isSteady && u.lock.space == fencedSpace && !slices.Contains(w.servers, u.machine.name) && w.live(u.machine.name) == u.machine
	}
	u := w.target(s, needsFence)
	// safety.md: a reboot counts if the whole cluster has booted since the machine was last heard.
	isHeardSince := locked(&w.power.mu, func() bool { return time.Since(w.power.serverOffAt) > 2*w.longestExpiry() })
	if u == nil || !w.virtual || !isHeardSince || !w.power.isHonest() {
		return false
	}
	name, first := u.machine.name, &firstInstance{}
	for _, other := range w.appsThat(func(other *app) bool { return other.machine == u.machine && needsFence(other) }) {
		first.locks = append(first.locks, other.lock)
	}
	if !w.cut(name, upTo(s.rnd, 1000)) {
		return false
	}
	w.fences.mu.Lock()
	defer w.fences.mu.Unlock()
	w.fences.copies[name] = first
	w.running.Go(func() { w.watchCopy(name, first) })
	return true
}

// watchCopy asks for the locks of a first instance, and fails the test if one moves while that runs.
func (w *room) watchCopy(name string, first *firstInstance) {
	began := time.Now()
	for _, node := range without(w.nodes, name) {
		w.startApp(node, first.locks[0], nil, (*room).tryLock)
	}
	for timing.Sleep(w.ctx, 100*ms) && w.power.isHonest() {
		grants := w.lastGrants()
		if !locked(&w.fences.mu, func() bool { return w.fences.copies[name] == first }) || w.isAcknowledged(name, began) {
			return
		}
		for _, l := range first.locks {
			if grants[l].at.After(began) {
				w.stuck("%s gets %v while the first instance of %s writes", grants[l].node, l, name)
				return
			}
		}
	}
}

// endCopies is called when a machine loses power. That of a lock server may be part of a power failure of the whole site.
func (w *room) endCopies(name string) {
	w.fences.mu.Lock()
	defer w.fences.mu.Unlock()
	if delete(w.fences.copies, name); slices.Contains(w.servers, name) {
		clear(w.fences.copies)
	}
}

// RunsTwice implements gulmtest.Guests.
func (w *room) RunsTwice(name string) bool {
	return locked(&w.fences.mu, func() bool { return w.fences.copies[name] != nil })
}

// lacksWatchdog reports whether the watchdog of a machine may prove nothing, which the status then says of its fence device.
func (w *room) lacksWatchdog() bool {
	return w.watchdogs && w.harm.possible.Load() || slices.ContainsFunc(w.all, w.hasUselessWatchdog)
}

// hasUselessWatchdog reports whether that is due to the layout. A dedicated lock server has the method, but no node daemon to arm it.
func (w *room) hasUselessWatchdog(name string) bool {
	return w.watchdogs && (w.feedsIdle || w.virtual || !slices.Contains(w.nodeNames(), name))
}
