//go:build e2e

package noded

import "time"

// minimumHold is that of the newest job with a lock.
type minimumHold struct {
	machine *machine
	until   time.Time
	// incarnation and stops are the machine's incarnation and earlierStops when the job began.
	incarnation uint64
	stops       int32
}

// noteHold is called when a job begins. A lease may end a hold, so only the other lockspaces are checked.
func (w *room) noteHold(u *app, length time.Duration) {
	if u.leased {
		return
	}
	m := u.machine
	w.apps.mu.Lock()
	defer w.apps.mu.Unlock()
	w.apps.holds[u.lock] = minimumHold{m, time.Now().Add(length), m.incarnation.Load(), m.earlierStops.Load()}
}

// checkHold is called before a grant is recorded. It fails the test if the hold of the job before has ended early, although its
// node has neither failed nor been asked to stop.
func (w *room) checkHold(u *app) {
	h := locked(&w.apps.mu, func() minimumHold { return w.apps.holds[u.lock] })
	left := time.Until(h.until)
	isStalled := left <= 2*longestLocalStall && w.defects.haveIncluded("connections stall") // the hold counts from the grant, which can be late
	if left <= 0 || isStalled || !w.power.isHonest() || locked(&w.apps.mu, func() bool { return w.apps.endedHolds[u.lock] }) {
		return
	}
	m := h.machine
	isExcused := locked(&w.power.mu, func() bool { return w.power.faulty[m] })
	if w.live(m.name) == m && !isExcused && m.incarnation.Load() == h.incarnation && m.stops.Load() == h.stops {
		w.stuck("%s gets %v, although the minimum hold of %s has %v left", u.name, u.lock, m.name, left)
	}
}
