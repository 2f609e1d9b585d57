//go:build e2e

package rangestate_test

import "lock_gulmd/client/kernel/internal/rangestate"

// place says who besides the kernel knows a lock.
type place uint8

const (
	nowhere place = iota
	local
	atServers
	comingBack // the servers may have it
)

// daemon is what a restart loses.
type daemon struct {
	places [numbers]place
	values [numbers]value // of local locks
	sent   [numbers]bool  // the servers have the kernel's request, or will
	busy   [numbers]bool  // the servers have not answered an unlock of this number

	parked [numbers]bool // until the action Unpark

	deferred [numbers]message // releases that are not sent
	changed  [numbers]bool    // while offering

	excluded uint8
	hasTerms bool // this process has got a grant
	hasRoom  bool // for the next reports
	backoff  bool // requests go to the servers
	learning bool // the kernel has not told all locks

	state rangestate.State
}

// grantsLocally reports whether a daemon may grant a new lock by itself.
func (r *run) grantsLocally(n, name uint8, m mode) bool {
	return r.routeOf(n) == rangestate.ByTerms && !r.isExcluded(n, name) && r.grants(n, m) && !r.nodes[n].daemon.learning
}

func (r *run) isExcluded(n, name uint8) bool {
	return r.nodes[n].daemon.excluded&(1<<r.inodes[name]) != 0
}

// dispatch continues all requests of the kernel that the daemon holds back.
func (r *run) dispatch(n uint8) {
	o := &r.nodes[n]
	for range 2 { // one request may start a return, which frees the other
		for i := range uint8(numbers) {
			if o.kernel[i].want != none && !o.daemon.sent[i] && !o.daemon.parked[i] && !o.daemon.learning {
				r.route(n, i)
			}
		}
	}
}

// route follows startLocally of package central.
func (r *run) route(n, i uint8) {
	d := &r.nodes[n].daemon
	r.sendReleasesFor(n, i)
	switch d.places[i] {
	case nowhere:
		r.routeNew(n, i)
	case local:
		r.grantOrPark(n, i)
	default:
		d.parked[i] = d.state.IsChanging()
		if !d.parked[i] {
			r.sendRequest(n, i)
		}
	}
}

func (r *run) routeNew(n, i uint8) {
	o := &r.nodes[n]
	d, k := &o.daemon, o.kernel[i]
	if d.busy[i] {
		if r.fault == localOnBusyNumber && r.grantsLocally(n, k.name, k.want) {
			r.grantOrPark(n, i)
		}
		return
	}
	if d.state.Phase() == rangestate.Absent && !r.old[n] && !d.backoff {
		r.requestDelegation(n, rangestate.Request, max(k.want, pr))
	}
	isSecond := d.places[1-i] == local && o.kernel[1-i].name == k.name
	switch route := r.routeOf(n); {
	case route == rangestate.Parked:
		d.parked[i] = true
	case route == rangestate.ToServers, r.isExcluded(n, k.name):
		r.sendRequest(n, i)
	case isSecond:
		r.drive(n, rangestate.Conflict)
		r.sendRequest(n, i)
	default:
		r.grantOrPark(n, i)
	}
}

func (r *run) grantOrPark(n, i uint8) {
	d := &r.nodes[n].daemon
	if r.grants(n, r.nodes[n].kernel[i].want) {
		d.places[i] = local
		r.tellGrant(n, i, d.values[i])
		return
	}
	r.step(n, rangestate.Upgrade)
	d.parked[i] = true
}

func (r *run) sendRequest(n, i uint8) {
	o := &r.nodes[n]
	d, k := &o.daemon, o.kernel[i]
	m := message{kind: convert, number: i, name: k.name, mode: k.want, try: k.try}
	if k.held == none {
		m.kind = lock
	}
	d.places[i], d.sent[i], o.file.has[i] = atServers, true, true
	o.requests.push(m)
}

// giveUp takes a conversion to a weaker mode, or with none an unlock.
func (r *run) giveUp(n, i uint8, to mode) {
	o := &r.nodes[n]
	d, k := &o.daemon, &o.kernel[i]
	m := message{kind: weaken, number: i, name: k.name, mode: to}
	if k.held == ex {
		m.value = r.write(k.name)
	}
	if to == none {
		m.kind = unlock
	}
	switch {
	case d.places[i] == atServers && r.defers && k.held != ex:
		d.deferred[i], d.busy[i] = m, to == none
	case d.places[i] == atServers:
		o.requests.push(m)
		d.changed[i] = d.state.Phase() == rangestate.Offering
		d.busy[i], o.unlocking[i] = to == none, to == none && k.held != nl
	case k.held == ex:
		d.values[i] = m.value
	}
	if k.held = to; to == none {
		r.inherited[k.name] = r.inherited[k.name] || r.fault == waiterKeepsValue && d.places[i] == local
		*k, d.places[i], d.values[i] = claim{}, nowhere, blank
	}
}

func (r *run) reportAll(n uint8) {
	o := &r.nodes[n]
	if r.fault == unlockBeforeReports {
		o.requests.push(message{kind: undelegate})
	}
	for i := range uint8(numbers) {
		if o.daemon.places[i] == local {
			r.report(n, i)
		}
	}
}

func (r *run) report(n, i uint8) {
	o := &r.nodes[n]
	d, k := &o.daemon, o.kernel[i]
	o.requests.push(message{kind: report, number: i, name: k.name, mode: k.held, value: d.values[i]})
	d.places[i], d.values[i], o.file.has[i] = atServers, blank, true
	r.step(n, rangestate.ReportSent)
}

// receive takes the first reply.
func (r *run) receive(n uint8) {
	o := &r.nodes[n]
	d, m := &o.daemon, o.replies.pop()
	i := m.number
	switch m.kind {
	case granted:
		d.sent[i] = false
		r.tellGrant(n, i, m.value)
	case refused:
		d.sent[i], o.kernel[i].want, o.kernel[i].try = false, none, false
		if o.kernel[i].held == none {
			o.kernel[i], d.places[i], o.file.has[i] = claim{}, nowhere, false
		}
	case unlocked:
		d.busy[i], o.unlocking[i], o.file.has[i] = false, false, false
	case reported:
		r.drive(n, rangestate.ReportAnswered)
	case delegated, resumed, undelegated:
		r.takeAnswer(n, m)
	case recall:
		if m.mode == pr {
			r.drive(n, rangestate.RecalledByReaders)
		} else {
			r.drive(n, rangestate.Recalled)
		}
	case recallEnded:
		r.drive(n, rangestate.RecallEnded)
	}
}

// restart replaces the daemon. The kernel completes its unlocks, and sends its requests again after it has told its locks.
func (r *run) restart(n uint8) {
	o := &r.nodes[n]
	r.disconnect(n)
	o.restarts++
	o.daemon, o.unlocking = daemon{learning: true}, [numbers]bool{}
	if o.file.note == (rangestate.Note{}) || r.fault == olderSuccessor {
		return
	}
	o.daemon.state = rangestate.FromNote(o.file.note)
	o.requests.push(message{kind: resume, mode: o.daemon.delegation()})
	if r.fault == unlockBeforeTold {
		r.step(n, rangestate.AllTold)
	}
}

// learn takes the next lock that the kernel tells, or the end of the list.
func (r *run) learn(n uint8) {
	o := &r.nodes[n]
	d := &o.daemon
	for i, k := range o.kernel {
		if k.held == none || d.places[i] != nowhere {
			continue
		}
		if r.fault == olderSuccessor && !o.file.has[i] {
			return // the kernel stays stopped
		}
		r.recallLock(n, uint8(i))
		return
	}
	r.finishLearning(n)
}

// recallLock follows recallLocal of package central.
func (r *run) recallLock(n, i uint8) {
	o := &r.nodes[n]
	d, isNoted := &o.daemon, o.file.has[i]
	d.places[i] = atServers
	if d.state.Phase() == rangestate.Absent || (isNoted && !d.state.IsGivenUp()) {
		return
	}
	trustsBlank := isNoted && r.fault == blankIfInFile
	if d.delegation() == ex && !trustsBlank {
		d.values[i] = invalid
	}
	if !d.state.IsGivenUp() && o.kernel[i].want == none {
		d.places[i] = local
		return
	}
	o.file.isFull = false // a failure here pins the delegation until the next restart
	r.step(n, rangestate.BeginReturn)
	r.report(n, i)
}

func (r *run) finishLearning(n uint8) {
	o := &r.nodes[n]
	d, had := &o.daemon, o.file.has
	d.learning = false
	if r.fault == olderSuccessor { // the kernel has not told the delegation, so it is released like any such lock
		o.file.note, d.backoff = rangestate.Note{}, true
		o.requests.push(message{kind: undelegate})
	}
	for i, k := range o.kernel {
		switch {
		case !had[i]:
		case k.held == none:
			d.busy[i] = true
			o.requests.push(message{kind: unlock, number: uint8(i)})
		default:
			o.requests.push(message{kind: restore, number: uint8(i), mode: k.held})
		}
	}
	r.drive(n, rangestate.AllTold)
}
