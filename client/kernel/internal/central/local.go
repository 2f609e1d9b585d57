package central

import (
	"slices"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/ranges"
)

// local is what the lock servers would know of a lock that was granted under a delegation. It is the only one on its name in this
// process, so it never waits for another one.
type local struct {
	// in is nil unless the lock is local. Such a lock has no client.Lock, and is not noted.
	in   *delegation
	held client.Mode
	// invalid: the value block is not valid. toldInvalid: the newest grant says so.
	invalid, toldInvalid bool
	// parked: the first task waits for a delegation, for the unlock of an earlier lock with the number, or for the end of a write.
	parked bool
}

// grantedMode returns the mode that the servers or the delegation have granted.
func (k *kernelLock) grantedMode() client.Mode {
	if k.in != nil {
		return k.held
	}
	return k.lock.Mode()
}

// grantStatus returns the status of the newest grant.
func (k *kernelLock) grantStatus() client.Status {
	switch {
	case k.in == nil:
		return k.lock.Status()
	case k.toldInvalid:
		return client.ValueNotValid
	}
	return 0
}

// unwritten is the value block of a new resource. It is never changed.
var unwritten [maxName]byte

// value returns the value block as the lock knows it, for reading only.
func (k *kernelLock) value() []byte {
	if k.in == nil {
		return k.lock.Value()
	}
	if value := k.in.values[k]; value != nil {
		return value
	}
	return unwritten[:]
}

// delegationOf returns the delegation for a name, nil if there is none.
func (g *delegating) delegationOf(name string) *delegation {
	if inode, ok := ranges.Delegable(name); ok {
		return g.delegations[inode.Range()]
	}
	return nil
}

// startLocally carries out or parks the first task. It returns false if that is for the servers.
func (s *Space) startLocally(k *kernelLock) bool {
	switch x := &k.tasks[0]; {
	case k.in == nil && x.kind == unlock:
		if d := s.delegationOf(k.name); d != nil {
			d.takeBack.unlocking(k)
		}
		return false
	case k.in == nil && x.kind == request:
		return s.requestLocally(k, x)
	case k.in == nil && x.kind == convert:
		return s.convertAtServers(k, x)
	case k.in == nil, x.kind == confirm:
		return false
	case x.kind == unlock:
		delete(k.in.locks, k.name)
		delete(k.in.values, k)
		if len(k.in.locks) == 0 {
			s.trimIdle(s.room)
		}
		k.in.yield.released(k)
		s.end(k, nil)
	case x.kind == weaken:
		k.convertLocally(x)
		k.in.yield.released(k)
		s.next(k)
	case s.mayGrant(k.in, k, x.mode):
		k.convertLocally(x)
		s.end(k, nil)
	default:
		return k.parked
	}
	return true
}

// requestLocally is startLocally for a new lock.
func (s *Space) requestLocally(k *kernelLock, x *task) bool {
	inode, ok := ranges.Delegable(k.name)
	if !ok || s.former != nil || k.noted != gone {
		return false
	}
	d := s.delegations[inode.Range()]
	if d == nil {
		d = s.askForDelegation(inode.Range(), x.mode)
	}
	switch {
	case d == nil, d.state.Route() == rangestate.ToServers:
		return false
	case d.state.Route() == rangestate.Parked:
		d.park(k)
	case d.excluded.Has(inode):
		return s.awaitOffer(d, k, x.mode)
	case d.mode() == client.PR && k.needsCopy():
		return false
	case d.locks[k.name] != nil:
		s.giveBack(d)
	case s.unlocking[k.number] != nil: // the next process would take the servers' lock for this one
		k.parked = true
		s.commitNow()
	case s.mayGrant(d, k, x.mode):
		s.grants++
		d.grants++
		d.used = s.grants
		d.takeBack.grantedLocally()
		s.addLocal(d, k, x.mode)
		s.end(k, nil)
		return true
	}
	return k.parked
}

// convertAtServers is startLocally for the conversion of a lock of the servers.
func (s *Space) convertAtServers(k *kernelLock, x *task) bool {
	inode, ok := ranges.Delegable(k.name)
	if !ok {
		return false
	}
	if s.former != nil || x.answer != convertReply { // it is not a new request of the kernel
		return false
	}
	if d := s.delegations[inode.Range()]; d != nil {
		return s.awaitOffer(d, k, x.mode)
	}
	if conflict(x.mode, client.PR) { // so that the next write can take the range's inodes back
		s.askForDelegation(inode.Range(), x.mode)
	}
	return false
}

// awaitOffer is for a request that only the servers can grant. It reports whether the request is parked.
func (s *Space) awaitOffer(d *delegation, k *kernelLock, mode client.Mode) bool {
	isUnderWay := s.offered != nil && s.offered.state.Phase() == rangestate.Offering
	mayAsk := d.state.IsSteady() && !isUnderWay
	if mayAsk && d.takeBack.wantsOffer(d, k, mode) {
		s.offered = d
		s.step(d, rangestate.WantOffer)
	}
	if d.state.IsChanging() {
		d.park(k)
	}
	return k.parked
}

// lockAtServers returns the lock that the servers know by a number, nil if the kernel no longer has it.
func (s *Space) lockAtServers(number uint64) *kernelLock {
	k := s.byNumber[uint32(number)]
	if k == nil || s.ofServers(k.number) != number || s.byLock[k.lock] != k {
		return nil
	}
	return k
}

// dropAtServers unlocks a lock that the kernel keeps, and ignores the result.
func (s *Space) dropAtServers(k *kernelLock) {
	delete(s.byLock, k.lock)
	_ = k.lock.StartUnlock() // if the session has ended, the conversion of the delegation fails too
}

// mayGrant reports whether a lock gets a mode at once. If not it is parked, or the delegation is being returned.
func (s *Space) mayGrant(d *delegation, k *kernelLock, mode client.Mode) bool {
	switch {
	case d.lock.Valid() != nil: // a grant counts only while the node is known to be alive
		s.giveBack(d)
	case d.state.Grants(neededFor(mode)):
		return true
	default:
		s.step(d, rangestate.Upgrade)
	}
	if !d.state.IsGivenUp() {
		d.park(k)
	}
	return false
}

func (g *delegating) addLocal(d *delegation, k *kernelLock, mode client.Mode) {
	k.in, k.held, d.locks[k.name] = d, mode, k
}

// convertLocally changes the mode, and uses the value block as the lock servers do.
func (k *kernelLock) convertLocally(x *task) {
	isWrite := k.held >= client.PW && x.mode <= k.held
	switch d := k.in; {
	case isWrite && x.flags&client.SpoilValue != 0:
		k.invalid = true
	case isWrite && x.flags&client.Value != 0:
		d.setValue(k, x.value)
		k.invalid = false
	}
	k.held, k.toldInvalid = x.mode, k.invalid && !isWrite && x.flags&client.Value != 0
}

// setValue keeps the value block of a local lock, unless it is nil.
func (d *delegation) setValue(k *kernelLock, value []byte) {
	if value == nil {
		return
	}
	if d.values == nil {
		d.values = map[*kernelLock][]byte{}
	}
	d.values[k] = value
}

func (d *delegation) park(k *kernelLock) {
	k.parked, d.parked = true, append(d.parked, k)
}

// unpark starts the first task of a lock again if it is parked. k may be nil.
func (s *Space) unpark(k *kernelLock) {
	if k != nil && k.parked {
		k.parked = false
		s.startAgain(k)
	}
}

// asksForMode reports whether a task is one that may have to wait for other locks.
func (x *task) asksForMode() bool { return x.kind == request || x.kind == convert }

// startAgain starts the first task after a wait in this process, unless the kernel has withdrawn it meanwhile.
func (s *Space) startAgain(k *kernelLock) {
	isForcedOut := k.tasks[0].asksForMode() && k.isEnding()
	if k.canceling || isForcedOut {
		s.end(k, gulmerr.ErrCanceled)
	} else {
		s.start(k)
	}
}

// recallLocal takes over a told lock if an earlier process may have granted it under a delegation. It returns true if the lock stays
// local. Otherwise the servers have it before any later request.
func (s *Space) recallLocal(k *kernelLock, t *told) bool {
	d := s.delegationOf(k.name)
	if d == nil {
		return false
	}
	if k.noted != gone && !d.state.IsGivenUp() { // the servers have it
		return false
	}
	value, isKnown := k.toldValue(t)
	k.held, k.invalid = k.mode, d.mode() == client.EX && !isKnown
	if neededFor(k.held) > d.state.Mode() { // the kernel has forgotten the mode, or the servers have the lock
		k.held = d.mode()
	}
	isAtRest := t.queue == isGranted && t.granted != noMode
	isAlone := d.locks[k.name] == nil
	if isAtRest && isAlone && !d.state.IsGivenUp() {
		k.unused = false
		s.addLocal(d, k, k.held)
		d.setValue(k, value)
		return true
	}
	s.beginReports(d, rangestate.BeginReturn, d.sortedLocks())
	s.noteReport(k)
	s.report(d, k, value)
	return false
}

// LocalLock is a lock of the kernel that the lock servers do not know.
type LocalLock struct {
	Name        string
	Number, PID uint32
	Mode        client.Mode
}

// LocalLocks returns the locks of a lockspace that were granted under delegations and whose names are wanted, sorted by number.
func (m *Master) LocalLocks(id uint32, wanted func(name string) bool) (all []LocalLock) {
	m.mu.Lock()
	s := m.spaces[id]
	m.mu.Unlock()
	if s == nil {
		return nil
	}
	s.mu.Lock()
	for _, d := range s.delegations {
		for name, k := range d.locks {
			all = append(all, LocalLock{name, k.number, k.newest.pid, k.mode})
		}
	}
	s.mu.Unlock()
	all = slices.DeleteFunc(all, func(l LocalLock) bool { return !wanted(l.Name) })
	slices.SortFunc(all, func(a, b LocalLock) int { return int(a.Number) - int(b.Number) })
	return all
}
