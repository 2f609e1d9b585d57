package noded

import (
	"context"
	"net"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/jobs"
)

// guardKernel is the kernel as the guard sees it.
type guardKernel struct{ daemonKernel }

// Silence keeps the guard from acting beside a node daemon that has no defect, so that a fault of that one still shows.
func (k guardKernel) Silence(runDir string) (session uint64, silence time.Duration, known bool) {
	session, silence, known = k.daemonKernel.Silence(runDir)
	if k.sim.needsGuard == nil || !k.sim.needsGuard(k.machine) {
		silence = 0
	}
	return session, silence, known
}

// StartGuard runs the real guard, which outlives the daemon until the boot ends.
func (k daemonKernel) StartGuard(string) (jobtree.Process, net.Conn, error) {
	if err := k.callError(); err != nil {
		return jobtree.Process{}, nil, err
	}
	pid := int(k.sim.pids.Add(1))
	guard := jobtree.Process{PID: firstPID + pid, Started: uint64(pid)}
	alive, end := context.WithCancel(k.ctx)
	own, its := net.Pipe()
	context.AfterFunc(alive, func() { _ = its.Close() })
	k.mu.Lock()
	defer k.mu.Unlock()
	k.guards[guard] = end
	go func() { // it ends with the boot
		defer k.endGuard(guard)
		_ = jobs.Guard(alive, k.runDir, guardKernel{daemonKernel{machine: k.machine, alive: alive, ofGuard: true}}, its)
	}()
	return guard, own, nil
}

// endGuard reports whether a process was a running guard.
func (m *machine) endGuard(guard jobtree.Process) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	end := m.guards[guard]
	if end != nil {
		end()
		delete(m.guards, guard)
	}
	return end != nil
}

func (m *machine) runningGuard() (guard jobtree.Process, exists bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for guard := range m.guards {
		return guard, true
	}
	return guard, false
}

// needsGuard reports whether the node daemon of a machine may have failed to end a job.
func (w *room) needsGuard(m *machine) bool {
	return m.keptDown.Load() != 0 || w.defects.haveHit(m.name, daemonDefects...)
}

// killGuardStep kills the guard beside a working node daemon, which must replace it while a job has a lease.
func (w *room) killGuardStep(step) bool {
	for _, u := range w.appsThat(func(u *app) bool { return u.awaitsKill.Load() && !w.needsGuard(u.machine) }) {
		m := u.machine
		if guard, exists := m.runningGuard(); !exists || !m.endGuard(guard) {
			continue
		}
		isSettled := func() bool {
			_, exists := m.runningGuard()
			return exists || u.ask.Err() != nil || m.serving() == nil || m.isFrozen() || w.needsGuard(m)
		}
		if !w.within(3*time.Second, isSettled) {
			w.stuck("the guard of %s is not replaced", m.name)
		}
		return true
	}
	return false
}

// holdLockInTree is a program whose worker has no lock descriptor, ignores SIGTERM, and outlives the program.
func (w *room) holdLockInTree(u *app) {
	m := u.machine
	worker := m.fork(u.simulated)
	defer m.end(worker)
	m.mu.Lock()
	worker.hasClosedDescriptor, worker.onTerm = true, func() {}
	u.onTerm, u.onKill = nil, func() {}
	m.mu.Unlock()
	w.holdLockAs(u, "")
}

// holdLockInFunction is a program whose function ignores its context.
func (w *room) holdLockInFunction(u *app) {
	u.inFunction.Store(true)
	_ = client.RunLocked(u.ask, u.lock.name, func(ctx context.Context) error { // it fails if its machine does
		w.write(u, client.LockFrom(ctx))
		return nil
	}, u.runOptions()...)
}
