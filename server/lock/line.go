package lock

// WaitsInLine reports whether a new lock would be queued behind an earlier request for the same mode, without any other effect: the
// holders in its way have been called back already, and it has no flag that bounds or reorders the wait.
func (t *Table) WaitsInLine(lockspace uint32, name []byte, mode Mode, flags Flags) bool {
	if mode >= modes || flags&^(ValBlk|NoCallbacks) != 0 {
		return false
	}
	resource := t.findResource(lockspace, name)
	if resource == 0 {
		return false
	}
	queued := t.resources.Get(resource).contention
	return queued != 0 && t.contentions.Get(queued).wanted[mode] > 0 &&
		t.wouldWait(resource, &candidate{mode: mode, flags: flags, isNew: true})
}
