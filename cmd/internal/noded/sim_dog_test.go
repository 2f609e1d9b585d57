package noded

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

// simDog is the watchdog of one boot. Each process of the node daemon gets a pipe of its own, so that one which was
// killed can neither feed nor disarm it while its goroutines end. A nil one does nothing.
type simDog struct {
	machine *machine

	mu sync.Mutex
	// pipe is that of the present process, -1 for none; pipes has all.
	pipe  int
	pipes []int
	// fedAt is zero while the watchdog is disarmed.
	fedAt time.Time
}

// plug adds the watchdog to the settings of a new process.
func (d *simDog) plug(s *Settings) *Settings {
	if d == nil {
		return s
	}
	d.unplug()
	d.mu.Lock()
	defer d.mu.Unlock()
	s.Watchdog, s.WatchdogFeedIdle = d.path(len(d.pipes)), true
	err := unix.Mkfifo(s.Watchdog, 0o600)
	if err == nil {
		d.pipe, err = unix.Open(s.Watchdog, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	}
	if err != nil {
		d.machine.sim.t.Errorf("%v", err)
	}
	d.pipes = append(d.pipes, d.pipe)
	d.machine.sim.guard.configure(s)
	return s
}

func (d *simDog) path(pipe int) string {
	return filepath.Join(d.machine.runDir, fmt.Sprint("dog", pipe))
}

func (d *simDog) unplug() {
	if d != nil {
		d.expired()
		d.mu.Lock()
		defer d.mu.Unlock()
		d.pipe = -1
	}
}

// expired takes the feeds, and reports whether the last one is too old.
func (d *simDog) expired() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	var b [256]byte
	switch n, _ := unix.Read(d.pipe, b[:]); {
	case d.machine.isFrozen():
		if !d.fedAt.IsZero() && d.machine.frozen.stopsWatchdog.Load() {
			d.fedAt = time.Now()
		}
	case n > 0 && b[n-1] == 'V':
		d.fedAt = time.Time{}
	case n > 0:
		d.fedAt = time.Now()
	}
	return !d.fedAt.IsZero() && time.Since(d.fedAt) > nodelogin.DefaultWatchdogTimeout
}

// start runs the watchdog until the result is called.
func (d *simDog) start() (stop func()) {
	if d == nil {
		return func() {}
	}
	m := d.machine
	ctx, cancel := context.WithCancel(m.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; timing.Sleep(ctx, 250*time.Millisecond) {
			if d.expired() {
				m.sim.hit("reset by the watchdog")
				m.sim.guard.reset(m)
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
		d.unplug()
		for _, pipe := range d.pipes {
			_ = unix.Close(pipe)
		}
	}
}

// guard is a cluster whose only fence method is fence_watchdog. It checks that a machine whose locks can move has been reset.
type guard struct {
	*outage
	found testing.TB
	// reset is what a watchdog does.
	reset func(*machine)

	mu sync.Mutex
	// change, if not nil, changes the settings of the next node daemons.
	change func(*Settings)
	// writers counts what relies on a lock, on each boot.
	writers map[*machine]int
	// proofs and refusals count the fences by their end.
	proofs, refusals int
}

// guarded runs a test with two idle machines. Violations go to found, or to t if that is nil.
func guarded(t *testing.T, found testing.TB, seed *gulmtest.Seed, f fault, opt gulmtest.ClusterOptions, test func(*guard)) {
	t.Helper()
	dir := proctest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, seed, dir, f)
		g := &guard{outage: &outage{s, t}, found: found, writers: map[*machine]int{}}
		if found == nil {
			g.found = t
		}
		s.guard, g.reset = g, func(m *machine) { m.boot.Node().Kill() }
		opt.Nodes, opt.Settings = 2, "fence_start_delay = 15.0"
		opt.Fencing = &gulmtest.Fencing{Methods: []gulmtest.Device{gulmtest.Watchdog}, OnRound: g.onRound}
		s.start(opt)
		defer s.close()
		time.Sleep(5 * time.Second) // the node daemons log in
		test(g)
	})
}

func (g *guard) configure(s *Settings) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.change != nil {
		g.change(s)
	}
}

// write counts a writer on a boot, or with -1 its end.
func (g *guard) write(m *machine, more int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.writers[m] += more
}

func (g *guard) fences() (proofs, refusals int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.proofs, g.refusals
}

// onRound implements gulmtest.Fencing.OnRound.
func (g *guard) onRound(plan fence.Plan) func(error) {
	victim := g.machine(plan.Node)
	return func(err error) {
		g.mu.Lock()
		defer g.mu.Unlock()
		switch {
		case err == nil:
			g.hit("fence by watchdog")
			if g.proofs++; victim != nil && victim.ctx.Err() == nil && g.writers[victim] > 0 {
				g.found.Errorf("the locks of %s move, but it has not been reset", plan.Node)
			}
		case plan.Watchdog == 0:
			g.hit("fence refused")
			g.refusals++
		}
	}
}

// TestWatchdog_ArmedAfterLoginIsNoAlarm: a node daemon reports its watchdog with a second login. One that has none is still named.
func TestWatchdog_ArmedAfterLoginIsNoAlarm(t *testing.T) {
	guarded(t, nil, &gulmtest.Seed{N: 1, Campaign: &gulmtest.Campaign{}}, "", gulmtest.ClusterOptions{Servers: 1}, func(g *guard) {
		alarms := func() int { return g.cues.count("lk1", `"fence device test alarm"`) }
		if alarms() > 0 {
			t.Errorf("%d alarms about watchdogs that are armed", alarms())
		}
		g.mu.Lock()
		g.change = func(s *Settings) { s.Watchdog, s.WatchdogFeedIdle = "", false }
		g.mu.Unlock()
		g.cluster.Node("n1").Kill()
		g.cluster.Await(time.Minute, "a boot", func() bool { return g.work.Boot("n1") })
		g.cluster.Await(time.Minute, "an alarm", func() bool { return alarms() > 0 })
	})
}
