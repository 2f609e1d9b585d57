package lock

// Known is one lock, or one request for a lock, as a session or the table knows it.
type Known struct {
	ID ID
	// Mode is held, NL for none.
	Mode Mode
	// Waits: it has a queued request, for a new lock or for another mode.
	Waits bool
}

// IsElsewhere reports whether a session has a lock with this ID on another resource than the named one.
func (t *Table) IsElsewhere(s Session, id ID, lockspace uint32, name []byte) bool {
	slot := t.findLock(s, id)
	return slot != 0 && t.locks.Get(slot).resource != t.findResource(lockspace, name)
}

// Compare compares the table with what a session knows of its locks; each lock is named once. It
// returns the locks of the table that are otherwise there, in the order in which they came, as the
// table has them. The lock of the result lost is one that the session holds, and the table does not
// know, has not granted, has in a weaker mode, or may convert to one without the session's knowledge; 0 if there is none.
func (t *Table) Compare(s Session, locks []Known) (differ []Known, lost ID) {
	own := make(map[ID]Known, len(locks))
	for _, l := range locks {
		own[l.ID] = l
	}

	if o := t.session(s); o != nil {
		for slot := o.locks.head; slot != 0; slot = t.locks.Get(slot).after {
			l := t.locks.Get(slot)
			here := Known{l.id, l.granted, l.queue != QueueGranted}
			there, known := own[l.id]
			if known && (claimsMore(there.Mode, here.Mode) || !there.Waits && l.mayLose(there.Mode)) {
				return nil, l.id
			}
			if there != here {
				differ = append(differ, here)
			}
			delete(own, l.id)
		}
	}

	for _, l := range locks {
		if _, missing := own[l.ID]; missing && !(l.Waits && l.Mode == NL) {
			return nil, l.ID
		}
	}
	return differ, 0
}

// mayLose reports whether a lock has a queued request that can leave it without this mode, such as a conversion from PR to CW.
func (l *lockRecord) mayLose(mode Mode) bool {
	if l.queue != QueueConverting {
		return l.queue == QueueWaiting
	}
	for _, alt := range alternatives {
		if l.flags&alt.flag != 0 && claimsMore(mode, alt.mode) {
			return true
		}
	}
	return claimsMore(mode, l.requested)
}
