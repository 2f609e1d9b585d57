package dlmmaster

import (
	"slices"
	"strings"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/inoderange"
)

// This file converts exclusive delegations to shared ones when another node wants to read.

const (
	// The wait for the kernel ends after a yieldPause in which it has weakened no lock, or after yieldPauses. GFS2 keeps a lock that it has
	// just got for up to 200 ms.
	yieldPause, yieldPauses = 300 * time.Millisecond, 6
	// neighborLocks bounds the local locks of the sparse ranges that are shared together with a recalled one.
	neighborLocks = 1024
)

// yield is a wait for the kernel to weaken the locks of some delegations.
type yield struct {
	// delegations are converted together, in few log entries. It is nil after the wait.
	delegations []*delegation
	// asked have not been weakened or unlocked yet.
	asked map[*kernelLock]bool
}

// recalled takes a blocking callback for a delegation.
func (s *Space) recalled(d *delegation, wanted client.Mode) {
	d.recalledSince = true
	switch {
	case d.isUnused():
		s.returnUnused(d.number / groupRanges)
	case wanted == client.PR:
		d.readers = true
		s.advance(d)
	default:
		s.giveBack(d)
	}
}

// share takes the next step for the readers of a delegation.
func (s *Space) share(d *delegation) {
	switch {
	case d.phase == reporting && d.unreported == 0:
		s.settle(d, client.PR)
	case !d.readers || !d.isSteady():
	case d.mode == client.EX:
		s.askToYield(append(s.sparseNeighbors(d), d))
	default:
		d.readers = false
	}
}

// sparseNeighbors returns the exclusive delegations that the reader of a sparse one is likely to want next.
func (s *Space) sparseNeighbors(d *delegation) (all []*delegation) {
	left, first := neighborLocks, d.number-d.number%groupRanges
	for i := uint32(1); i < groupRanges && d.isSparse(); i++ {
		other := s.delegations[first+(d.number+i)%groupRanges]
		if other != nil && other.isSteady() && other.mode == client.EX && other.isSparse() && len(other.locks) <= left {
			all, left = append(all, other), left-len(other.locks)
		}
	}
	return all
}

// isCached reports whether a file system may hold the lock without using it. A program expects callbacks only for real conflicts.
func (k *kernelLock) isCached() bool {
	return k.newest.internal&isUserLock == 0 && k.newest.callbacks&takesBlocking != 0 && !k.isFlock()
}

// isFlock is for a lock that can be delegated.
func (k *kernelLock) isFlock() bool {
	return strings.HasPrefix(k.name, typeOfFlock) || k.name[0] == 'F'
}

// askToYield begins the wait.
func (s *Space) askToYield(all []*delegation) {
	y := &yield{delegations: all, asked: map[*kernelLock]bool{}}
	for _, d := range all {
		d.phase, d.yield = yielding, y
		for _, k := range d.sortedLocks() {
			if conflict(k.held, client.PR) && k.isCached() && k.wanted == client.NL {
				y.asked[k], k.wanted = true, client.PR
				s.tell(k, blocking, 0)
			}
		}
	}
	s.awaitYield(y, yieldPauses)
}

func (s *Space) awaitYield(y *yield, pauses int) {
	before := len(y.asked)
	if before == 0 || pauses == 0 {
		s.endYield(y)
		return
	}
	s.after(yieldPause, func() {
		if len(y.asked) == before {
			pauses = 1
		}
		s.awaitYield(y, pauses-1)
	})
}

// yielded is called when the kernel has weakened or unlocked a local lock.
func (s *Space) yielded(k *kernelLock) {
	if y := k.in.yield; y != nil {
		if delete(y.asked, k); len(y.asked) == 0 {
			s.endYield(y)
		}
	}
}

// endYield reports what readers cannot share. A delegation that no one has recalled stays exclusive instead.
func (s *Space) endYield(y *yield) {
	all := y.delegations
	y.delegations = nil
	for _, d := range all {
		if d.yield = nil; d.phase != yielding { // it is being returned
			continue
		}
		d.phase = steady
		switch written := d.writtenLocks(); {
		case d.wanted, len(written) > 0 && !d.readers, !s.admits(d, len(written)):
		case !s.reserveNotes(written) || !s.noteChange(d):
			d.wanted = true
		default:
			d.phase, d.patience = reporting, 0
			s.reportLocks(d, written)
			d.values = nil
		}
	}
	for _, d := range all { // after the notes, as in reportLocks
		s.advance(d)
	}
}

// writtenLocks returns all local locks of the inodes that have a mode or a value block of which a reader must know.
func (d *delegation) writtenLocks() []*kernelLock {
	var written inoderange.InodeSet
	for _, k := range d.locks {
		hasValue := k.invalid || !inoderange.IsBlank(d.values[k])
		if conflict(k.held, client.PR) || hasValue && (!inoderange.HasCopy(k.name) || k.needsCopy()) {
			written.Add(k.inode())
		}
	}
	return slices.DeleteFunc(d.sortedLocks(), func(k *kernelLock) bool { return !written.Has(k.inode()) })
}

// needsCopy reports whether a program uses a name whose value block OCFS2 itself can do without.
func (k *kernelLock) needsCopy() bool {
	return k.newest.internal&isUserLock != 0 && inoderange.HasCopy(k.name)
}

// inode is for a lock that can be delegated.
func (k *kernelLock) inode() inoderange.Inode {
	inode, _ := inoderange.Delegable(k.name)
	return inode
}
