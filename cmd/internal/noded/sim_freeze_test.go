package noded

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// thawTime is what a machine gets after a freeze for the timers that have become due.
const thawTime = 10 * ms

// frozen is the state of a machine that stands still. The bubble has one clock, so the timers of its goroutines do fire. But they have
// no effect before the thaw: no packet leaves, no process ends or starts, and the watchdog is not fed.
type frozen struct {
	// stopsWatchdog: it is a virtual machine. isSaved: its hypervisor reports it as off.
	stopsWatchdog, isSaved atomic.Bool

	mu sync.Mutex
	// thawed is nil unless the machine is frozen.
	thawed   chan struct{}
	thawedAt time.Time
	// end repairs the defect.
	end func()
}

func (m *machine) isFrozen() bool {
	f := &m.frozen
	return locked(&f.mu, func() bool { return f.thawed != nil || time.Since(f.thawedAt) < thawTime })
}

// standsStill is isFrozen without thawTime.
func (m *machine) standsStill() bool {
	return locked(&m.frozen.mu, func() bool { return m.frozen.thawed != nil })
}

func (m *machine) awaitThaw() {
	if thawed := locked(&m.frozen.mu, func() chan struct{} { return m.frozen.thawed }); thawed != nil {
		select {
		case <-thawed:
		case <-m.ctx.Done():
		}
	}
}

// freeze stops a machine with all its processes, for one boot at most.
func (w *room) freeze(s step) *defect {
	m := w.live(s.node)
	if m == nil || !w.power.mayCut(s.node) {
		return nil
	}
	m.failsItself.Store(true)
	m.frozen.stopsWatchdog.Store(w.virtual)
	m.frozen.isSaved.Store(w.virtual && w.methods != "" && s.rnd.IntN(2) == 0)
	d := &defect{at: []string{m.name}, isolates: true, apply: func() { w.stopMachine(m) }, undo: func() { w.thaw(m) }}
	end := func() { w.repair(func(other *defect) bool { return other == d }) }
	context.AfterFunc(m.ctx, end)
	m.frozen.mu.Lock()
	defer m.frozen.mu.Unlock()
	m.frozen.end = end
	return d
}

func (w *room) stopMachine(m *machine) {
	if m.ctx.Err() != nil {
		return
	}
	m.frozen.mu.Lock()
	if m.frozen.thawed == nil {
		m.frozen.thawed = make(chan struct{})
		m.keptDown.Add(1)
	}
	m.frozen.mu.Unlock()
	w.cluster.Net.Host(m.name).Pause()
	m.host.Pause()
	for _, p := range m.running() {
		p.pause()
	}

	// safety.md: a lease does not stop a frozen holder. That must be gone by the end of the thaw.
	mayWrite := func() bool {
		_, silence, _ := daemonKernel{machine: m}.Silence(m.runDir)
		return !m.isFrozen() || silence < w.lease
	}
	holders := w.appsThat(func(u *app) bool { return u.machine == m && u.awaitsKill.Load() })
	w.apps.mu.Lock()
	defer w.apps.mu.Unlock()
	for _, u := range holders {
		u.leaseRuns = mayWrite
	}
}

func (w *room) thaw(m *machine) {
	defer w.kernels.wake()
	f := &m.frozen
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.thawed == nil {
		return
	}
	close(f.thawed)
	f.thawed, f.thawedAt = nil, time.Now()
	m.keptDown.Add(-1)
	for _, p := range m.running() {
		p.resume()
	}
	m.host.Resume()
	w.cluster.Net.Host(m.name).Resume()
}

// IsSuspended implements gulmtest.Guests.
func (w *room) IsSuspended(name string) bool {
	m := w.machine(name)
	return m != nil && m.ctx.Err() == nil && m.frozen.isSaved.Load() && m.standsStill()
}

// Resume implements gulmtest.Guests.
func (w *room) Resume(name string) {
	w.hit("saved machine resumed")
	f := &w.machine(name).frozen
	locked(&f.mu, func() func() { return f.end })()
}
