package lock

// Exclusive returns a lock that is held in EX on a resource. Not for clones.
func (t *Table) Exclusive(lockspace uint32, name []byte) (held LockState, found bool) {
	resource := t.findResource(lockspace, name)
	if resource == 0 {
		return LockState{}, false
	}
	t.eachHolderWith(resource, heldIn(1<<EX), func(_ uint32, l *lockRecord) bool {
		if l.granted == EX {
			held, found = t.lockState(l), true
		}
		return !found
	})
	return held, found
}
