package central

import (
	"errors"

	"lock_gulmd/client"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/proto/ranges"
)

// This file runs the state machine of a delegation: it turns the servers' messages into events, and carries out the
// actions. An action may cause further events before it returns.

// Flags for the conversion of a delegation.
const (
	settles   = client.Flag(ranges.FlagsSettle)
	takesBack = client.Flag(ranges.FlagsTakeBack)
)

// step takes one event, and returns the actions that it has carried out.
func (s *Space) step(d *delegation, e rangestate.Event) rangestate.Actions {
	next, actions := d.state.Step(e)
	if next.Note() != d.state.Note() {
		if err := d.store(s.present, next.Note()); err != nil {
			s.log.Error("delegation of inodes is not noted", "resource", ranges.InodeDelegation(d.number), "err", err)
			next, actions = d.state.Fail(e)
		}
	}
	s.enter(d, next, actions)
	return actions
}

// failStep takes an event whose preparation has failed.
func (s *Space) failStep(d *delegation, e rangestate.Event) {
	next, actions := d.state.Fail(e)
	s.enter(d, next, actions)
}

// advance takes all steps that need no further event.
func (s *Space) advance(d *delegation) {
	for isLast := false; !isLast; {
		isLast = s.step(d, rangestate.Advance).IsLast()
	}
}

// drive takes an event and the steps that follow from it.
func (s *Space) drive(d *delegation, e rangestate.Event) {
	s.step(d, e)
	s.advance(d)
}

// enter makes a transition whose note is stored.
func (s *Space) enter(d *delegation, next rangestate.State, actions rangestate.Actions) {
	d.state = next
	for action, rest := actions.First(); action != 0; action, rest = rest.First() {
		s.perform(d, action)
	}
}

func (s *Space) perform(d *delegation, action rangestate.Actions) {
	switch action {
	case rangestate.Pause:
		s.pauses.begin(d)
	case rangestate.PreferExclusive:
		s.pauses.preferExclusive(d.number)
	case rangestate.Forget:
		delete(s.delegations, d.number)
		delete(s.byDelegation, d.lock)
	case rangestate.UseTerms:
		terms := client.Internal().Lock(d.lock).InodeTerms()
		d.excluded, s.knowsRoom = &terms.Excluded, true
		s.takeRoom(terms.Room)
	case rangestate.Prefetch:
		if s.room >= maxPrefetched {
			s.prefetcher.granted(s, d)
		}
	case rangestate.TakeOffer:
		d.takeBack.unlockOffered(s, d)
	case rangestate.AskToYield:
		askToYield(s, d)
	case rangestate.PrepareShare:
		if written := d.writtenLocks(); s.admits(d, len(written)) {
			s.beginReports(d, rangestate.BeginShare, written)
		}
	case rangestate.PrepareReturn:
		if s.admits(d, len(d.locks)) {
			s.beginReports(d, rangestate.BeginReturn, d.sortedLocks())
		}
	case rangestate.ReportWritten:
		s.reportLocks(d, d.writtenLocks())
		d.values = nil
		d.takeBack.shared()
	case rangestate.ReportAll:
		s.reportLocks(d, d.sortedLocks())
		d.locks, d.values = nil, nil
	case rangestate.RetryLater:
		s.after(repeatPause, func() { s.drive(d, rangestate.DelayOver) })
	case rangestate.SendUpgrade:
		s.convertDelegation(d, client.EX, 0)
	case rangestate.SendOffer:
		s.convertDelegation(d, client.EX, takesBack)
		d.takeBack.asked()
	case rangestate.SettleShared:
		s.convertDelegation(d, client.PR, settles)
	case rangestate.SettleExclusive:
		s.convertDelegation(d, client.EX, settles)
	case rangestate.SendUnlock:
		s.backlog.sendRange(d.number)
		if err := d.lock.StartUnlock(); err != nil {
			s.step(d, rangestate.ResultUnknown)
		}
	case rangestate.Unpark:
		parked := d.parked
		d.parked = nil
		for _, k := range parked {
			s.unpark(k)
		}
	}
}

func (s *Space) convertDelegation(d *delegation, mode client.Mode, flags client.Flag) {
	s.backlog.sendRange(d.number)
	if err := d.lock.StartConvert(s.master.ctx, mode, client.Flag(locks.DelegateInodes)|flags); err != nil {
		s.endDelegating(d, err)
	}
}

// endDelegating takes the result of the request for a delegation.
func (s *Space) endDelegating(d *delegation, err error) {
	e := d.eventFor(err)
	if e == rangestate.ResultUnknown {
		s.drive(d, e)
		return
	}
	taken, isNoted := d.takeBack.makeLocal(s, d)
	lacksTerms := false
	if err == nil {
		d.admitted = 0
		lacksTerms = !d.state.IsGivenUp() && client.Internal().Lock(d.lock).InodeTerms() == nil // a return needs none
	}
	if lacksTerms || !isNoted {
		s.failStep(d, e)
	} else {
		s.step(d, e)
	}
	if len(taken) > 0 && d.state.IsUnsettled() { // the change has failed: report them before they go on
		s.advance(d)
	}
	for _, k := range taken {
		s.next(k)
	}
	s.advance(d)
}

// eventFor returns the event for the result of the request under way.
func (d *delegation) eventFor(err error) rangestate.Event {
	for _, refusal := range []error{client.ErrTryFailed, client.ErrLimit, client.ErrInvalid, client.ErrNotHeld} {
		if errors.Is(err, refusal) {
			return rangestate.Refused
		}
	}
	switch {
	case err != nil:
		return rangestate.ResultUnknown
	case d.lock.Mode() != client.EX:
		return rangestate.GrantedShared
	case d.state.Phase() == rangestate.Offering && len(client.Internal().Lock(d.lock).InodeTerms().Offer()) > 0:
		return rangestate.GrantedWithOffer
	}
	return rangestate.GrantedExclusive
}

// recalled takes a blocking callback for a delegation.
func (s *Space) recalled(d *delegation, wanted client.Mode) {
	s.prefetcher.recalled(s, d)
	if wanted == client.PR {
		s.drive(d, rangestate.RecalledByReaders)
	} else {
		s.drive(d, rangestate.Recalled)
	}
}

// giveBack returns a delegation under which a request of this node cannot be granted.
func (s *Space) giveBack(d *delegation) {
	if d.state.IsLeaving() && d.state.IsDelayed() { // each parked request would start all others again
		return
	}
	s.drive(d, rangestate.Conflict)
}
