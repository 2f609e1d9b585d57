package central

import (
	"cmp"
	"errors"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/proto/ranges"
)

// Any number of locks stay local. The servers cannot refuse a report, so this file asks them for room first. Until there is
// room the delegation stays in use: the kernel may need locks in order to release others.

// maxAllowance bounds the reports between two answers of the servers, whose limits may have been lowered since.
const maxAllowance = 4096

// admission is what a delegation knows of the room for its reports.
type admission struct {
	// admitted is for how many the servers have room reserved. A grant of the delegation ends that.
	admitted int
	// unblocks: the next request for room passes the limits; see Unblock.
	unblocks bool
	// refusedSince is zero unless the newest request was refused.
	refusedSince time.Time
}

// takeRoom takes the allowance in an answer of the servers, which have not counted the reports that are still under way.
func (g *delegating) takeRoom(room int) {
	g.room, g.allowance = room, max(0, min(room, maxAllowance)-g.reporting)
}

// admits reports whether so many locks may be reported now. If not, it asks the servers for room.
func (s *Space) admits(d *delegation, reports int) bool {
	if d.excluded == nil {
		return true
	}
	replays := time.Now().Before(s.allUntil) || d.unblocks
	d.unblocks = false
	for _, k := range d.parked {
		s.exempt(k)
		replays = replays || s.replayFlags(k) != 0
	}
	if more := max(0, reports-d.admitted); more <= s.allowance {
		s.allowance -= more
		d.admitted, d.refusedSince = 0, time.Time{}
		return true
	}
	var flags client.Flag
	if replays {
		flags |= client.DuringRecovery
	}
	if len(d.parked) == 0 && !d.state.IsUnsettled() {
		flags |= flagNoQueue
	}
	round := s.round
	d.admitted = 0
	s.step(d, rangestate.RoomAsked)
	client.Internal().Lock(d.lock).InodeTerms().Admit(reports, locks.Flag(flags), func(room int, err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.isOver() && s.round == round {
			s.endAdmission(d, reports, room, err)
		}
	})
	return false
}

// endAdmission takes the answer to a request for room.
func (s *Space) endAdmission(d *delegation, reports, room int, err error) {
	goOn := func() { s.drive(d, rangestate.DelayOver) }
	switch now := time.Now(); {
	case errors.Is(err, client.ErrLimit):
		d.refusedSince, s.recallRefusedAt = cmp.Or(d.refusedSince, now), now
		s.noteLimit()
		s.showRefusal(Refused{Resource: ranges.InodeDelegation(d.number), Since: d.refusedSince, Err: err, Reports: reports})
		s.after(time.Until(now.Truncate(repeatPause).Add(repeatPause)), goOn) // all repetitions share a log entry
	case errors.Is(err, client.ErrTryFailed): // no request waits any more
		d.refusedSince = time.Time{}
		s.drive(d, rangestate.RecallEnded)
	default: // the reports run into any other error, too
		d.admitted = reports
		s.takeRoom(room)
		goOn()
	}
}

// Unblock is for a kernel that hangs while it drops its caches. It may need to write under a shared delegation, whose return waits for the
// room that the eviction is to make. So the requests that wait in this way pass the limits as a replay does.
func (m *Master) Unblock() {
	for _, s := range m.allSpaces() {
		s.mu.Lock()
		for _, d := range s.delegations {
			for _, k := range d.parked {
				k.unblocks = k.unblocks || d.state.AwaitsRoom()
			}
		}
		for _, k := range s.byLock { // those of the servers wait for this node's own reports
			if len(k.tasks) == 0 || !k.tasks[0].asksForMode() {
				continue
			}
			if d := s.delegationOf(k.name); d != nil && d.state.AwaitsRoom() {
				d.unblocks = true
			}
		}
		s.mu.Unlock()
	}
}
