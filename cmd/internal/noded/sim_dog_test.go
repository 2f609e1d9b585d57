//go:build e2e

package noded

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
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
	if n, _ := unix.Read(d.pipe, b[:]); n > 0 && b[n-1] == 'V' {
		d.fedAt = time.Time{}
	} else if n > 0 {
		d.fedAt = time.Now()
	}
	return !d.fedAt.IsZero() && time.Since(d.fedAt) > client.DefaultWatchdogTimeout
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
		opt.Nodes, opt.Agent, opt.Fencer, opt.Settings = 2, fence.WatchdogAgent, g, "fence_start_delay = 15.0"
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

// Fence implements fence.Fencer as the runner does for fence_watchdog, without the agent's reserves.
func (g *guard) Fence(ctx context.Context, plan fence.Plan, hooks fence.Hooks) error {
	if plan.Watchdog == 0 {
		g.hit("fence refused")
		g.mu.Lock()
		defer g.mu.Unlock()
		g.refusals++
		return errors.New("no watchdog")
	}
	method, victim := plan.Methods[0], g.machine(plan.Node)
	a := fence.Attempt{Node: plan.Node, Method: method.Name, Device: method.Steps[0].Device, Agent: fence.WatchdogAgent, Action: "off", Start: time.Now()}
	permit, err := hooks.Begin(ctx, a)
	if err != nil {
		return err
	}
	if err := permit.CheckAt(time.Now()); err != nil {
		a.Outcome, a.Reason = fence.OutcomeNotStarted, err.Error()
		hooks.End(a)
		return err
	}
	timing.Sleep(ctx, plan.Expiry+plan.Watchdog)
	if a.Outcome = fence.OutcomeOK; ctx.Err() != nil {
		a.Outcome = fence.OutcomeFailed
	}
	hooks.End(a)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	g.hit("fence by watchdog")
	g.mu.Lock()
	defer g.mu.Unlock()
	g.proofs++
	if victim.ctx.Err() == nil && g.writers[victim] > 0 {
		g.found.Errorf("the locks of %s move, but it has not been reset", plan.Node)
	}
	return nil
}
