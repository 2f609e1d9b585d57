package noded

import (
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/timing"
)

// leasePeriod is how often the check of a former holder looks at a lease.
const leasePeriod = 100 * ms

// leaseRelease returns the silence after which the servers release the locks in leasedSpace.
func (w *room) leaseRelease() time.Duration { return timing.LeaseRelease(w.lease, w.expiry()) }

// contests returns a step that starts the holder of a leased lock, and a second later a rival on the next node.
func contests(hold func(*room, *app)) func(*room, step) bool {
	return func(w *room, s step) bool {
		l, rivals := lockName{leasedSpace, "contested"}, without(w.nodes, s.node)
		if len(rivals) == 0 || w.startApp(s.node, l, nil, hold) == nil {
			return false
		}
		timing.Sleep(w.ctx, time.Second)
		w.startApp(rivals[0], l, nil, func(w *room, u *app) { w.holdLockAs(u, "") })
		return true
	}
}

// watchLease is a program that nothing kills. It writes whenever its lock is valid.
func (w *room) watchLease(u *app) {
	if u.careful = true; !u.login(u.ask, client.ReleaseLocks) {
		return
	}
	if l := u.acquire(u.ask); l != nil {
		w.granted(w.apps.disk, u, u.lock, l.Token(), func() bool { return l.Valid() == nil })
		w.checkLapse(u, l)
		w.released(u)
	}
}

// checkLapse returns when an application is to stop. It fails the test if a lock is valid after a silence of its whole lease. A second
// writer would show that only if the entries that end the lease were lost as well.
func (w *room) checkLapse(u *app, l *client.Lock) {
	for hasLapsed := false; timing.Sleep(u.ask, leasePeriod); {
		if hasLapsed && l.Valid() == nil {
			w.stuck("the lock of %s is valid again after its lease has run out", u.name)
		}
		session, silence, known := daemonKernel{machine: u.machine}.Silence(u.machine.runDir)
		if known && session == u.session && !hasLapsed && silence > timing.LeaseEnd(w.lease, w.longestExpiry()) {
			w.hit("lease has lapsed")
			hasLapsed = true
		}
	}
}

// checkStaysInvalid fails the test if an application may write again after another one has got its lock.
func (w *room) checkStaysInvalid(u *app, leaseRuns func() bool) {
	for u.ask.Err() == nil {
		w.hit("lease has moved")
		if leaseRuns() && u.ask.Err() == nil {
			w.t.Errorf("the lock of %s is valid again after it has moved", u.name)
			return
		}
		timing.Sleep(u.ask, leasePeriod)
	}
}
