package noded

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

// simulated is a process of a local program.
type simulated struct {
	proc.Process
	// host has its connections. work stands for its threads and those of its children, which may
	// outlive it.
	host, work *gulmtest.Host
	ended      chan struct{}
	// resumedAt is when it last continued after a stop, nil if it never has.
	resumedAt atomic.Pointer[time.Time]
	// isStopped holds from pause until resume.
	isStopped atomic.Bool
	// isOrderedToEnd: an operator runs end-job for it, so it may be signalled.
	isOrderedToEnd atomic.Bool

	// The machine's mu guards the rest.

	// descriptorOf is the process whose lock descriptor it has: itself or its parent.
	descriptorOf *simulated
	// hasClosedDescriptor: only its parent connects it with a job.
	hasClosedDescriptor bool
	// onTerm handles SIGTERM, and is nil if that ends the process. onKill is called before a signal ends it.
	onTerm, onKill func()
	connections    int
	lastClosed     time.Time
}

// start starts a process.
func (m *machine) start() *simulated {
	pid := int(m.sim.pids.Add(1))
	p := &simulated{Process: proc.Process{PID: firstPID + pid, UID: os.Getuid(), Started: uint64(pid)}, ended: make(chan struct{})}
	p.descriptorOf, p.onKill = p, func() {}
	name := fmt.Sprintf("%s-%d", m.name, pid)
	p.host, p.work = m.sim.cluster.Net.Host(name), m.sim.cluster.Net.Host(name+"-work")
	m.mu.Lock()
	defer m.mu.Unlock()
	m.processes[name] = p
	return p
}

// end ends a process. Its children may go on.
func (m *machine) end(p *simulated) {
	p.host.Crash()
	m.mu.Lock()
	defer m.mu.Unlock()
	if !isClosed(p.ended) {
		close(p.ended)
	}
}

// byPID returns a process of this boot, nil if there is none.
func (m *machine) byPID(pid int) *simulated {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.processes {
		if p.PID == pid {
			return p
		}
	}
	return nil
}

// AwaitEnd implements kernel.
func (m *machine) AwaitEnd(ctx context.Context, p proc.Process) (proc.Exit, error) {
	if m.callFails() {
		return "", failedLooks().awaitEnd
	}
	if m.sim.fault == connectionEnd {
		return "", m.awaitDisconnect(ctx, m.byPID(p.PID))
	}
	select {
	case <-m.byPID(p.PID).ended:
		return "", nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// sinceBoot is the machine's clock as processes in a time namespace see it, ahead by offset.
func (m *machine) sinceBoot(offset time.Duration) func() time.Duration {
	if m.sim.fault != timeNamespace {
		offset = 0 // the library subtracts it
	}
	return func() time.Duration { return time.Since(m.booted) + time.Minute + m.sim.clockAhead + offset }
}

func (p *simulated) pause() {
	p.isStopped.Store(true)
	p.host.Pause()
	p.work.Pause()
}

func (p *simulated) resume() {
	p.resumedAt.Store(new(time.Now()))
	p.isStopped.Store(false)
	p.work.Resume()
	p.host.Resume()
}

// running returns the processes that have not ended, by pid.
func (m *machine) running() []*simulated {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []*simulated
	for _, p := range m.processes {
		if !isClosed(p.ended) {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b *simulated) int { return a.PID - b.PID })
	return all
}

// fork starts a child that inherits the lock descriptor of a process, and its reaction to signals.
func (m *machine) fork(parent *simulated) *simulated {
	child := m.start()
	m.mu.Lock()
	defer m.mu.Unlock()
	child.descriptorOf, child.onTerm, child.onKill = parent, parent.onTerm, parent.onKill
	return child
}

// daemonKernel is the kernel as one process of the node daemon sees it. It leaves the real processes of directed tests to Linux.
type daemonKernel struct {
	*machine
	// alive ends with that process. Its goroutines outlive it, but must signal nothing.
	alive context.Context
	// ofGuard: it is that of a guard, whose calls do not fail with those of the daemon.
	ofGuard bool
}

func (k daemonKernel) callFails() bool { return !k.ofGuard && k.machine.callFails() }

// Survey follows descendants as Linux does without a cgroup.
func (k daemonKernel) Survey(tree *jobtree.Tree) jobtree.Survey {
	known := append([]jobtree.Process{tree.Root}, tree.Known...)
	if !slices.ContainsFunc(known, func(p jobtree.Process) bool { return p.PID >= firstPID || p.PID == os.Getpid() }) {
		return tree.Survey()
	}
	if k.callFails() {
		return jobtree.Survey{Err: unix.EMFILE}
	}
	s := jobtree.Survey{IsComplete: true}
	tree.Known = nil
	for _, p := range k.running() { // parents come first
		parent := locked(&k.mu, func() jobtree.Process { return p.descriptorOf.InJob() })
		if !slices.Contains(known, p.InJob()) && (tree.IsAlone() || !s.Has(parent)) {
			continue
		}
		s.Members = append(s.Members, jobtree.Named{Process: p.InJob(), Name: p.host.Name()})
		if p.InJob() != tree.Root {
			tree.Follow(p.InJob())
		}
	}
	return s
}

func (k daemonKernel) Uptime() time.Duration { return k.sinceBoot(0)() }

// Silence reads the time in the file itself, since client.Silence subtracts it from the real clock. It does not pass the link, since
// the real reader keeps that file open.
func (k daemonKernel) Silence(string) (uint64, time.Duration, bool) {
	session, _, known := nodelogin.Silence(k.runDir)
	proof, err := os.ReadFile(filepath.Join(k.runDir, "proof"))
	if !known || err != nil {
		return 0, 0, false
	}
	return session, k.Uptime() - time.Duration(binary.LittleEndian.Uint64(proof[8:])), true
}

func (k daemonKernel) IsAlive(id jobtree.Process) bool {
	if id.PID < firstPID {
		return id.Alive()
	}
	if k.callFails() {
		return failedLooks().isAlive
	}
	return k.exists(id)
}

func (k daemonKernel) exists(id jobtree.Process) bool {
	if id.PID < firstPID {
		return id.Alive()
	}
	p := k.byPID(id.PID)
	return p != nil && p.Started == id.Started && !isClosed(p.ended)
}

func (k daemonKernel) Signal(id jobtree.Process, signal unix.Signal) error {
	if k.callFails() {
		return failedLooks().signal
	}
	if k.endGuard(id) {
		return nil
	}
	if !k.exists(id) || k.alive.Err() != nil && !k.hasDamagedRecord(id.PID) {
		return nil
	}
	if id.PID < firstPID && id.PID != os.Getpid() { // see becomeThisProcess
		return id.Signal(signal)
	}
	p := k.byPID(id.PID)
	k.mu.Lock()
	onTerm, onKill := p.onTerm, p.onKill
	k.mu.Unlock()
	k.sim.log.Info("signal", "process", p.host.Name(), "signal", signal)
	k.sim.hit(unix.SignalName(signal))
	if k.ofGuard {
		k.sim.hit("signal of the guard")
	}
	if k.sim.onSignal != nil {
		k.sim.onSignal(k.machine, p, signal)
	}
	end := func() {
		k.awaitThaw()
		onKill()
		k.end(p)
	}
	switch signal {
	case unix.SIGCONT:
		if !k.isFrozen() { // the thaw continues it
			p.resume()
		}
	case unix.SIGKILL:
		time.AfterFunc(k.sim.exitTime, end)
	case unix.SIGTERM:
		if onTerm == nil {
			onTerm = end
		}
		go func() {
			if p.work.Await(k.ctx) == nil { // the signal stays pending while the process is stopped
				onTerm()
			}
		}()
	}
	return nil
}

func (k daemonKernel) FindHolders(descriptors []jobtree.Descriptor) {
	timing.Sleep(k.alive, k.sim.searchTime)
	for _, d := range descriptors {
		if k.callFails() {
			continue
		}
		// A simulated process has no table of open files, so the record says whose descriptor is meant.
		pid := k.pidIn(filepath.Join(k.runDir, programs.RecordDir, filepath.Base(d.Suffix)))
		if pid == 0 {
			continue
		}
		if pid < firstPID {
			jobtree.FindHolders([]jobtree.Descriptor{d})
			continue
		}
		for _, p := range k.running() {
			if locked(&k.mu, func() bool { return p.descriptorOf.PID == pid && !p.hasClosedDescriptor }) {
				d.Found(jobtree.Named{Process: p.InJob(), Name: p.host.Name()})
			}
		}
	}
}
