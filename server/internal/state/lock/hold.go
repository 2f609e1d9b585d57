package lock

import "lock_gulmd/server/internal/state/retained"

// Hold retains what a finished job holds until the given clock of the state. Close follows.
func (t *Table) Hold(s Session, until int64) {
	if invariants {
		defer t.mustHold()
	}
	o := t.session(s)
	if o == nil {
		return
	}
	entry := retained.Entry{JID: retained.NoJournal, Until: retained.Hold, HoldUntil: until}
	touched, _ := t.retainSession(o, func(*SpaceState) retained.Entry { return entry }, func(uint32, []byte) bool { return true })
	t.grantTouched(touched)
	t.forgetEmptyEntries()
}

// Holders calls yield for each granted lock of a resource. entry is nil unless the lock is retained.
func (t *Table) Holders(lockspace uint32, name []byte, yield func(s Session, entry *retained.Entry)) {
	if resource := t.findResource(lockspace, name); resource != 0 {
		t.eachHolder(t.resources.Get(resource), func(_ uint32, l *lockRecord) bool {
			yield(l.session, t.retained.Get(l.entry))
			return true
		})
	}
}
