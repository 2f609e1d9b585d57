//go:build e2e

package rangestate_test

import (
	"testing"

	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/cmd/proctest"
)

// This file runs the product's state machine, as change.go of package central does.

// delegation returns the mode on which local locks may rely.
func (d *daemon) delegation() mode {
	return [...]mode{rangestate.None: none, rangestate.Shared: pr, rangestate.Exclusive: ex}[d.state.Mode()]
}

// ignoresPhase reports whether a fault makes a daemon grant against the machine's answer.
func (r *run) ignoresPhase(n uint8) bool {
	switch s := r.nodes[n].daemon.state; r.fault {
	case grantAfterRecall:
		return s.Phase() == rangestate.Unlocking
	case grantDuringChange:
		return s.IsChanging()
	}
	return false
}

func (r *run) routeOf(n uint8) rangestate.Route {
	if r.ignoresPhase(n) {
		return rangestate.ByTerms
	}
	return r.nodes[n].daemon.state.Route()
}

func (r *run) grants(n uint8, m mode) bool {
	s, needed := r.nodes[n].daemon.state, rangestate.Shared
	if m == ex && r.fault != writeUnderShared {
		needed = rangestate.Exclusive
	}
	if r.ignoresPhase(n) {
		return needed <= s.Mode()
	}
	return s.Grants(needed)
}

func (r *run) step(n uint8, e rangestate.Event) rangestate.Actions {
	return r.stepWith(n, e, message{})
}

// stepWith takes an event that comes with a reply of the servers.
func (r *run) stepWith(n uint8, e rangestate.Event, reply message) rangestate.Actions {
	o := &r.nodes[n]
	next, actions := o.daemon.state.Step(e)
	switch {
	case next.Note() == o.daemon.state.Note():
	case o.file.isFull && next.Phase() != rangestate.Absent: // erasing needs no space
		o.file.isFull = false
		next, actions = o.daemon.state.Fail(e)
	case r.fault == changeNotNoted && next.IsChanging():
	default:
		o.file.note = next.Note()
	}
	o.daemon.state = next
	for action, rest := actions.First(); action != 0; action, rest = rest.First() {
		r.perform(n, action, reply)
	}
	return actions
}

func (r *run) advance(n uint8) {
	for isLast := false; !isLast; {
		isLast = r.step(n, rangestate.Advance).IsLast()
	}
}

func (r *run) drive(n uint8, e rangestate.Event) {
	r.step(n, e)
	r.advance(n)
}

// perform leaves out the actions whose effects the search tries at any time, such as the end of a wait.
func (r *run) perform(n uint8, action rangestate.Actions, reply message) {
	o := &r.nodes[n]
	d := &o.daemon
	switch action {
	case rangestate.Pause:
		d.backoff = true
	case rangestate.Forget:
		d.excluded, d.hasTerms = 0, false
	case rangestate.UseTerms:
		d.excluded, d.hasTerms = reply.excluded, true
	case rangestate.TakeOffer:
		r.takeOffer(n, reply)
	case rangestate.PrepareShare:
		r.prepare(n, rangestate.BeginShare, r.writtenLocks(n) != nil)
	case rangestate.PrepareReturn:
		r.prepare(n, rangestate.BeginReturn, d.hasTerms)
	case rangestate.ReportWritten:
		for _, i := range r.writtenLocks(n) {
			r.report(n, i)
		}
	case rangestate.ReportAll:
		r.reportAll(n)
	case rangestate.SendUpgrade:
		o.requests.push(message{kind: delegate, mode: ex})
	case rangestate.SendOffer:
		o.requests.push(message{kind: takeBack, mode: ex})
	case rangestate.SettleShared:
		o.requests.push(message{kind: settle, mode: pr})
	case rangestate.SettleExclusive:
		o.requests.push(message{kind: settle, mode: ex})
	case rangestate.SendUnlock:
		if r.fault != unlockBeforeReports {
			o.requests.push(message{kind: undelegate})
		}
	case rangestate.Unpark:
		d.parked = [numbers]bool{}
	}
}

func (r *run) prepare(n uint8, begin rangestate.Event, needsRoom bool) {
	d := &r.nodes[n].daemon
	if r.admits && needsRoom && !d.hasRoom {
		r.step(n, rangestate.RoomAsked)
		return
	}
	d.hasRoom = false
	r.step(n, begin)
}

func (r *run) requestDelegation(n uint8, e rangestate.Event, m mode) {
	r.step(n, e)
	if o := &r.nodes[n]; o.daemon.state.Phase() == rangestate.Requested {
		o.requests.push(message{kind: delegate, mode: m})
	}
}

// takeAnswer takes the reply to a request for the delegation.
func (r *run) takeAnswer(n uint8, m message) {
	o := &r.nodes[n]
	for i, p := range o.daemon.places {
		if p == comingBack {
			o.daemon.places[i], o.file.has[i] = local, false
		}
	}
	e := rangestate.Refused
	switch {
	case m.offer != 0:
		e = rangestate.GrantedWithOffer
	case m.mode == ex:
		e = rangestate.GrantedExclusive
	case m.mode == pr, m.kind == undelegated:
		e = rangestate.GrantedShared
	}
	r.stepWith(n, e, m)
	o.daemon.changed = [numbers]bool{}
	r.advance(n)
}

// actAhead does what a daemon does to a range for the sake of its neighbors.
func (r *run) actAhead(n uint8, m mode) {
	switch {
	case r.nodes[n].daemon.state.Phase() == rangestate.Absent:
		r.requestDelegation(n, rangestate.RequestAhead, m)
	case m == ex:
		r.step(n, rangestate.UpgradeAhead)
	default:
		r.step(n, rangestate.YieldAhead)
	}
}

func TestSearch_ahead(t *testing.T) {
	searchAll(t, map[string]bounds{
		"new":     {shares: true, ahead: true, inodes: oneName, modes: prAndEX, calls: proctest.Size[uint8](3, 4)},
		"restart": {shares: true, ahead: true, inodes: twoInodes, modes: prAndEX, calls: 2, restarts: onlyA, prefix: twoLocal},
	})
}

func TestSearch_failedNotes(t *testing.T) {
	calls := proctest.Size[uint8](2, 3)
	searchAll(t, map[string]bounds{
		"new":     {shares: true, fills: true, inodes: oneName, modes: prAndEX, calls: calls + 1, restarts: onlyA},
		"shared":  {shares: true, fills: true, admits: true, inodes: twoInodes, modes: prAndEX, calls: calls + 1, prefix: writerAndReader},
		"offered": {shares: true, fills: true, inodes: twoInodes, modes: prAndEX, calls: calls, restarts: onlyA, prefix: offeredValue},
	})
}
