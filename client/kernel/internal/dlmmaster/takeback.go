package dlmmaster

import (
	"bytes"
	"slices"

	"lock_gulmd/client"
	"lock_gulmd/proto/inoderange"
)

// This file makes locks of the servers local again, when no other node has a lock on their inodes.

// maxRefreshes is how many offers in a row may leave a reused inode excluded.
const maxRefreshes = 2

// convertAtServers is startLocally for the conversion of a lock of the servers.
func (s *Space) convertAtServers(k *kernelLock, x *task) bool {
	inode, ok := inoderange.Delegable(k.name)
	if !ok || !s.shares || s.former != nil || x.answer != convertReply {
		return false
	}
	if d := s.delegations[inode.Range()]; d != nil {
		return s.awaitOffer(d, k, x.mode)
	}
	if conflict(x.mode, client.PR) {
		s.askForDelegation(inode.Range(), x.mode)
	}
	return false
}

// awaitOffer is for a request that only the servers can grant. It reports whether the request is parked.
func (s *Space) awaitOffer(d *delegation, k *kernelLock, mode client.Mode) bool {
	if s.shares && d.isSteady() && (s.offered == nil || s.offered.phase != offering) && s.wantsOffer(d, k, mode) {
		d.phase, d.optional, s.offered = offering, true, d
		s.convertDelegation(d, client.EX, takesBack)
		d.released = nil
	}
	if d.isChanging() {
		d.park(k)
	}
	return k.parked
}

// wantsOffer counts such a request, and reports whether to ask for the inodes that no other node uses any more. A write does that now and
// then, less often in a range with many conflicts. So does the reuse of an inode: if its exclusion has ended, the request would recall
// this node's own delegation.
func (s *Space) wantsOffer(d *delegation, k *kernelLock, mode client.Mode) bool {
	if k.lock == nil && d.mode == client.EX && d.released != nil && d.released.Has(k.inode()) && d.refreshes < maxRefreshes {
		d.refreshes++
		return true
	}
	if !conflict(mode, client.PR) {
		return false
	}
	if d.misses++; d.misses < max(d.patience, s.pauses[d.number].length/firstPause) {
		return false
	}
	d.misses, d.patience = 0, min(8*d.misses, longestPause)
	return true
}

// noteUnlock precedes the unlock of a lock of the servers. flock comes and goes while its inode stays.
func (s *Space) noteUnlock(k *kernelLock) {
	if d := s.delegationOf(k.name); d != nil && !k.isFlock() {
		if d.released == nil {
			d.released = new(inoderange.InodeSet)
		}
		d.released.Add(k.inode())
	}
}

// idleLock returns an offered lock, or nil if it may have changed at the servers since. Results come in the order of the log, so any
// later request is still without one.
func (s *Space) idleLock(o inoderange.Offered) *kernelLock {
	k := s.byNumber[uint32(o.Lock)]
	if k == nil || s.ofServers(k.number) != o.Lock || s.byLock[k.lock] != k || k.weakening > 0 || k.marks != 0 || k.canceling {
		return nil
	}
	if len(k.tasks) > 1 || len(k.tasks) == 1 && !k.parked || k.lock.Mode() != k.mode || !k.canRecover(o) {
		return nil
	}
	return k
}

// canRecover reports whether the next process would get the value block right, which another node may have written last. It goes by the
// buffer of a local lock; see toldValue.
func (k *kernelLock) canRecover(o inoderange.Offered) bool {
	if k.newest.internal&isUserLock != 0 {
		return !isWriteNumber(k.newest.valueNumber)
	}
	return inoderange.HasCopy(k.name) || !o.Invalid && bytes.Equal(bytes.TrimRight(o.Value, "\x00"), bytes.TrimRight(k.lock.Value(), "\x00"))
}

// toldValue returns the value block of a told local lock, and whether that is known.
func (k *kernelLock) toldValue(t *told) (value []byte, isKnown bool) {
	isKernels := t.internal&isUserLock == 0
	if isKernels && inoderange.HasCopy(k.name) && k.mode < client.PR { // it may have been taken back with a newer block
		return nil, false
	}
	value = t.localValue()
	// A file system keeps one buffer for a lock. Without this case no inode could be shared after a restart.
	return value, value != nil || isKernels && inoderange.IsBlank(t.value) && client.Flag(t.flags)&client.SpoilValue == 0
}

// takeOffer unlocks the inodes at the servers whose locks are all idle. They are covered, so the delegation protects them.
func (s *Space) takeOffer(d *delegation, offer []inoderange.Offered) {
	if len(offer) == 0 {
		return
	}
	d.unsettled = true
	if d.wanted = d.wanted || !s.noteChange(d); d.wanted {
		return
	}
	var busy inoderange.InodeSet
	for _, o := range offer {
		if s.idleLock(o) == nil {
			busy.Add(o.Inode)
		}
	}
	for _, o := range offer {
		if busy.Has(o.Inode) {
			continue
		}
		k := s.idleLock(o)
		delete(s.byLock, k.lock)
		_ = k.lock.StartUnlock() // if the session has ended, settle fails too
		k.tasks, k.parked = slices.Insert(k.tasks, 0, task{kind: takeBack}), false
		k.held, k.invalid, k.unused = k.mode, o.Invalid, false
		d.setValue(k, o.Value)
		d.taken = append(d.taken, k)
	}
	s.settle(d, client.EX)
}

// keepTaken makes the unlocked locks local, and reports whether that is noted. It follows the reply to settle: the servers cannot lose
// the unlocks then without losing a grant of the delegation, for which they expire the node.
func (s *Space) keepTaken(d *delegation) (isNoted bool) {
	isNoted = true
	for _, k := range d.taken {
		s.noteOrLog(k, gone)
		isNoted = isNoted && k.noted == gone
		k.lock, k.noted = nil, gone
		s.addLocal(d, k, k.held)
	}
	d.taken = nil
	return isNoted
}
