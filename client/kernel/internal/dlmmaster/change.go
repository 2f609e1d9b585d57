package dlmmaster

import (
	"lock_gulmd/client"
	"lock_gulmd/proto/inoderange"
)

// From level 3 on, inodes leave a delegation (share.go) and return to it (takeback.go). This file has the steps that both take.

// phase is how far a change of a delegation is. From reporting on, requests and up-conversions in the range are parked.
type phase uint8

const (
	steady phase = iota
	// yielding: the kernel is asked to weaken its locks for readers.
	yielding
	// reporting: the reports of the inodes that readers cannot share have no answer yet.
	reporting
	// offering: the servers are asked for the inodes that only this node locks.
	offering
	// settling: the conversion that ends a change is under way.
	settling
)

// Flags for the conversion of a delegation.
const (
	settles   = client.Flag(inoderange.FlagsSettle)
	takesBack = client.Flag(inoderange.FlagsTakeBack)
)

// isSteady reports whether a change can begin.
func (d *delegation) isSteady() bool {
	return d.phase == steady && !d.busy && !d.wanted && !d.returning && !d.awaitsRoom
}

// isChanging reports whether it is open which inodes the delegation covers, or in which mode.
func (d *delegation) isChanging() bool { return d.phase >= reporting }

// convertDelegation converts one that is not busy.
func (s *Space) convertDelegation(d *delegation, mode client.Mode, flags client.Flag) {
	s.sendRange(d.number)
	d.busy = true
	if err := d.lock.StartConvert(s.master.ctx, mode, client.DelegateInodes|flags); err != nil {
		s.endDelegating(d, err)
	}
}

// noteChange precedes the moment from which the servers may lack a noted lock. It notes a return: the next process reports all locks of
// the range, which is right at every step of a change.
func (s *Space) noteChange(d *delegation) bool {
	d.unsettled = true
	return s.noteDelegation(firstReturning, d.number, writes)
}

// settle has the servers exclude the inodes of which they have granted locks. None of those may have a local one.
func (s *Space) settle(d *delegation, mode client.Mode) {
	d.phase = settling
	s.convertDelegation(d, mode, settles)
}

// endChange takes the result of settle.
func (s *Space) endChange(d *delegation, err error) {
	taken := d.taken
	isNoted := s.keepTaken(d)
	if err != nil || !s.takeTerms(d) || !isNoted ||
		!s.noteDelegation(firstDelegation, d.number, presenceOf(d.mode)) || !s.noteDelegation(firstReturning, d.number, gone) {
		s.giveBack(d)
	} else {
		d.unsettled = false
	}
	for _, k := range taken {
		s.next(k)
	}
}
