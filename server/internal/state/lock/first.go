package lock

// FirstHeld returns the earliest of a session's locks, and when it was last granted or began to convert, in the masters' unix
// milliseconds. The lockspace is 0 if the session has no lock, or still waits for that one. The name belongs to the table. It works on a clone.
func (t *Table) FirstHeld(s Session) (lockspace uint32, name []byte, since int64) {
	o := t.session(s)
	if o == nil || o.locks.head == 0 {
		return 0, nil, 0
	}
	l := t.locks.Get(o.locks.head)
	if l.queue == QueueWaiting {
		return 0, nil, 0
	}
	r := t.resources.Get(l.resource)
	return r.lockspace, t.nameOf(r), l.stamp
}
