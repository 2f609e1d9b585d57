package noded

import "time"

// minimumHold is that of the newest job with a lock.
type minimumHold struct {
	machine *machine
	// The job was started at askedAt, and began at began.
	askedAt, began, until time.Time
	// incarnation and stops are the machine's incarnation and earlierStops when the job began.
	incarnation uint64
	stops       int32
}

// noteHold is called when a job begins.
func (w *room) noteHold(u *app, length time.Duration) {
	m := u.machine
	w.apps.mu.Lock()
	defer w.apps.mu.Unlock()
	w.apps.holds[u.lock] = minimumHold{m, u.began, time.Now(), time.Now().Add(length), m.incarnation.Load(), m.earlierStops.Load()}
}

// checkHold is called before a grant is recorded. It fails the test if the hold of the job before has ended early, although its
// node has not failed.
func (w *room) checkHold(u *app) {
	h := locked(&w.apps.mu, func() minimumHold { return w.apps.holds[u.lock] })
	left := time.Until(h.until)
	isStalled := left <= 2*longestLocalStall && w.defects.haveIncluded("connections stall") // the hold counts from the grant, which can be late
	m := h.machine
	hasStopped := m != nil && m.stops.Load() != h.stops
	if left <= 0 || isStalled || !hasStopped && (w.live(m.name) != m || m.incarnation.Load() != h.incarnation) {
		return
	}
	endedAt := locked(&w.apps.mu, func() time.Time { return w.apps.endedHolds[u.lock] })
	silentAt := locked(&m.mu, func() time.Time { return m.silence.longAt })
	switch {
	case w.tolerates(m.name, "hold ended by end-hold", endedAt.After(h.began)):
	case w.tolerates(m.name, "hold rejected at a stop", hasStopped && w.operator.hasLimited.Load()):
	case w.tolerates(m.name, "hold lost", w.power.wasLost(h.askedAt, h.began)):
	case w.tolerates(m.name, "hold outlasts its lease", u.lock.space == leasedSpace && silentAt.After(h.began)):
	case !w.isExcused(m.name, needlessFence):
		w.stuck("%s gets %v, although the minimum hold of %s has %v left", u.name, u.lock, m.name, left)
	}
}
