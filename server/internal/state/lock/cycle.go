package lock

import "lock_gulmd/server/internal/state/byterange"

// waitOver describes the wait of a request over an edge.
func (t *Table) waitOver(w waiting, e *edge) Wait {
	if w.lock == 0 {
		r := t.ranges.Request(w.span)
		f := t.ranges.FileOf(w.span)
		return Wait{
			Lockspace: f.Lockspace, Name: append([]byte(nil), f.Name...),
			Waiter: Claim{
				Session: Session(r.Owner.Session), ID: ID(r.ID), Owner: r.Owner.Number, Queue: QueueWaiting,
				Requested: rangeMode(r.Kind), Since: r.Since, Stamp: r.Stamp, NoVictim: r.NoVictim, Range: &r.Span, Flock: f.Flock,
			},
			By: Claim{
				Session: Session(e.span.Owner.Session), Owner: e.span.Owner.Number, Granted: rangeMode(e.span.Kind),
				Requested: rangeMode(e.span.Kind), Entry: e.span.Owner.Entry, Stamp: e.span.Stamp, Range: &e.span.Span, Flock: f.Flock,
			},
		}
	}

	l := t.locks.Get(w.lock)
	r := t.resources.Get(l.resource)
	return Wait{
		Lockspace: r.lockspace, Name: append([]byte(nil), t.nameOf(r)...),
		Waiter: t.claimOf(l), By: t.claimOf(t.locks.Get(e.lock)), Behind: e.behind,
	}
}

// findWaiting returns a session's queued request; the zero value if none of that ID waits.
func (t *Table) findWaiting(s Session, id ID) waiting {
	if slot := t.findLock(s, id); slot != 0 {
		if t.locks.Get(slot).queue == QueueGranted {
			return waiting{}
		}
		return waiting{lock: slot}
	}
	return waiting{span: t.ranges.Find(uint64(s), uint64(id))}
}

// confirmStep looks for one wait of a cycle: a request, and what blocks it, which goes only
// after the request of the next step has an answer.
func (t *Table) confirmStep(step, next *Step) (w waiting, e edge, ok bool) {
	w = t.findWaiting(step.Session, step.ID)
	e.to = t.findWaiting(next.Session, next.ID)
	if w == (waiting{}) || e.to == (waiting{}) {
		return w, e, false
	}

	if w.lock == 0 {
		owner := byterange.Owner{Session: uint64(step.BySession), Number: step.ByOwner}
		e.span, ok = t.ranges.Blocks(owner, w.span)
		return w, e, ok && step.ByID == 0 && t.ownerOf(e.to) == owner
	}

	e.lock = t.findLock(step.BySession, step.ByID)
	if e.lock == 0 || e.lock == w.lock {
		return w, e, false
	}
	l, by := t.locks.Get(w.lock), t.locks.Get(e.lock)
	if by.resource != l.resource {
		return w, e, false
	}
	if by.queue != QueueWaiting && t.blocksAllModes(by, l) && t.goesAfter(e.lock, e.to) {
		return w, e, true
	}
	e.behind = true
	return w, e, e.to.lock == e.lock && t.isEarlier(e.lock, w.lock)
}

// goesAfter reports whether a lock that is held goes only after a request has an answer: it is
// that request, or both have the same owner.
func (t *Table) goesAfter(slot uint32, w waiting) bool {
	if w.lock == slot {
		return true
	}
	owner := t.ownerOf(waiting{lock: slot})
	return owner.Number != 0 && owner == t.ownerOf(w)
}

// isEarlier reports whether a queued request is granted before another one; see eachEarlier.
func (t *Table) isEarlier(earlier, slot uint32) bool {
	found := false
	t.eachEarlier(slot, func(by uint32) bool {
		found = by == earlier
		return !found
	})
	return found
}

// confirmCycle reports whether the cycle of a denial exists, with the denied request in it.
func (t *Table) confirmCycle(d *Denial) bool {
	found := false
	for i := range d.Cycle {
		step := &d.Cycle[i]
		w, _, ok := t.confirmStep(step, &d.Cycle[(i+1)%len(d.Cycle)])
		if !ok {
			return false
		}
		mayDeny := !t.noVictim(w) || w.lock == 0 && t.ranges.Request(w.span).Unsearched // see byterange.Table.Deadlocks
		found = found || step.Session == d.Session && step.ID == d.ID && mayDeny
	}
	return found
}

// Explain returns the waits of a cycle, and false if it does not exist.
func (t *Table) Explain(cycle []Step) ([]Wait, bool) {
	waits := make([]Wait, 0, len(cycle))
	for i := range cycle {
		w, e, ok := t.confirmStep(&cycle[i], &cycle[(i+1)%len(cycle)])
		if !ok {
			return nil, false
		}
		waits = append(waits, t.waitOver(w, &e))
	}
	return waits, len(waits) > 0
}

// Shorten leaves out requests that only stand between two others in a queue: one that waits
// for the turn of a request that waits for the turn of another waits for that.
func Shorten(waits []Wait) []Wait {
	var short []Wait
	for _, w := range waits {
		if n := len(short); n > 0 && w.Behind && short[n-1].Behind &&
			w.Lockspace == short[n-1].Lockspace && string(w.Name) == string(short[n-1].Name) {
			short[n-1].By = w.By
			continue
		}
		short = append(short, w)
	}
	return short
}
