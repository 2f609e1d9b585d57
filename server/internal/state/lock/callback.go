package lock

// sendCallbacks asks the holders of a resource to give way to what is queued: those that
// were granted with a token above `since` for all of it, the others once for each mode.
func (t *Table) sendCallbacks(resource uint32, since uint64) {
	at := t.resources.Get(resource).contention
	if at == 0 {
		return
	}

	// New holders stand at the tail.
	first := uint32(0)
	for slot := t.resources.Get(resource).tail; slot != 0 && t.locks.Get(slot).token > since; slot = t.locks.Get(slot).prev {
		first = slot
	}
	for slot := first; slot != 0; slot = t.locks.Get(slot).next {
		t.askForQueued(slot)
	}

	wanted := countedModes(&t.contentions.Get(at).wanted)
	for m := EX; m > NL; m-- {
		if wanted.has(m) {
			t.askHolders(resource, m, 0)
		}
	}
}

// askHolders asks every lock in the granted queue that conflicts with `mode` to give way,
// the lock `except` left out. Locks that convert are asked once they are granted, as in the
// DLM.
//
// They are asked once for each mode: `notified` remembers that, so that the ten thousandth
// waiter does not walk all holders again. Locks granted later are asked by askForQueued.
func (t *Table) askHolders(resource uint32, mode Mode, except uint32) {
	r := t.resources.Get(resource)
	if r.contention != 0 {
		c := t.contentions.Mut(r.contention)
		if covers(c.notified, mode) {
			return
		}
		c.notified |= 1 << mode
	}
	t.askQueue(resource, QueueGranted, mode, except)
}

// askQueue asks the locks of a queue that conflict with a mode to give way, the lock `except` left out.
func (t *Table) askQueue(resource uint32, q Queue, mode Mode, except uint32) {
	t.eachWith(resource, q, unaskedFor(mode), func(slot uint32, l *lockRecord) bool {
		if slot != except && conflicts[mode].has(l.granted) {
			t.ask(slot, mode)
		}
		return true
	})
}

// askForTry asks all holders, converting ones included, on behalf of a request with
// NoQueueBast that does not wait itself.
func (t *Table) askForTry(resource uint32, mode Mode, except uint32) {
	t.askQueue(resource, QueueGranted, mode, except)
	t.askQueue(resource, QueueConverting, mode, except)
}

// askForQueued asks one lock that came into the granted queue to give way to what is
// queued, strongest mode first.
func (t *Table) askForQueued(slot uint32) {
	l := t.locks.Get(slot)
	at := t.resources.Get(l.resource).contention
	if at == 0 {
		return
	}
	wanted := countedModes(&t.contentions.Get(at).wanted)
	t.contentions.Mut(at).notified &= wanted // this lock was not asked for modes that are not wanted now
	blocked := wanted & conflicts[l.granted]
	for m := EX; m > NL; m-- {
		if blocked.has(m) {
			t.ask(slot, m)
		}
	}
}

// ask sends one holder a blocking callback, if it takes one.
func (t *Table) ask(slot uint32, mode Mode) {
	if !t.locks.Get(slot).takesCallback(mode) {
		return
	}
	l := t.locks.Mut(slot)
	l.blocking |= 1 << mode
	l.changed = t.now.index
	t.noteTraits(slot)
	t.events = append(t.events, Event{Session: l.session, Lock: l.id, Kind: EventBlocking, Mode: mode, Token: l.token})
}

// takesCallback reports whether a holder is to get a blocking callback. It gets none if an outstanding one says as much, if its
// session does not want them, or if it is retained: who adopts an orphan is asked then.
func (l *lockRecord) takesCallback(mode Mode) bool {
	return !covers(l.blocking, mode) && l.flags&NoCallbacks == 0 && l.entry == 0
}
