package delegationmodel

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

	deferred   [numbers]message // releases that are not sent
	awaitsRoom bool

	delegation mode
	excluded   uint8
	asking     bool  // a request for the delegation has no reply
	returning  bool  // from the reports until the reply to the unlock
	reports    uint8 // without a reply
	backoff    bool  // requests go to the servers

	learning   bool // the kernel has not told all locks
	mustReturn bool // when it has, or after the change

	phase   phase
	readers bool          // they wait for the conversion to PR
	changed [numbers]bool // while offering
}

// grantsLocally reports whether a daemon may grant a mode on a name by itself.
func (r *run) grantsLocally(n, name uint8, m mode) bool {
	d := &r.nodes[n].daemon
	isLate := r.fault == grantAfterRecall && d.backoff && d.reports == 0
	if r.fault == writeUnderShared {
		m = pr
	}
	return d.delegation >= max(m, pr) && (d.phase == steady || r.fault == grantDuringChange) && !r.isExcluded(n, name) && !d.learning && (!d.returning || isLate)
}

func (r *run) isExcluded(n, name uint8) bool {
	return r.nodes[n].daemon.excluded&(1<<r.inodes[name]) != 0
}

// dispatch continues all requests of the kernel that the daemon holds back.
func (r *run) dispatch(n uint8) {
	o := &r.nodes[n]
	for range 2 { // one request may start a return, which frees the other
		for i := range uint8(numbers) {
			if o.kernel[i].want != none && !o.daemon.sent[i] && !o.daemon.learning {
				r.route(n, i)
			}
		}
	}
}

func (r *run) route(n, i uint8) {
	o := &r.nodes[n]
	d, k := &o.daemon, o.kernel[i]
	r.sendReleasesFor(n, i)
	isSecond := d.places[1-i] == local && o.kernel[1-i].name == k.name
	canGrant := d.places[i] != atServers && !isSecond && r.grantsLocally(n, k.name, k.want)
	switch {
	case canGrant && (!d.busy[i] || r.fault == localOnBusyNumber):
		d.places[i] = local
		r.tellGrant(n, i, d.values[i])
	case d.busy[i] || d.phase != steady:
	case d.places[i] == local && r.isExcluded(n, k.name):
		r.beginReturn(n, false)
	case d.places[i] == atServers || r.old[n] || d.returning || r.isExcluded(n, k.name) || d.backoff && o.file.delegation == none:
		m := message{kind: convert, number: i, name: k.name, mode: k.want, try: k.try}
		if k.held == none {
			m.kind = lock
		}
		d.places[i], d.sent[i], o.file.has[i] = atServers, true, true
		o.requests.push(m)
	case isSecond:
		r.beginReturn(n, false)
	case !d.asking:
		d.asking, o.file.delegation = true, max(k.want, pr)
		o.requests.push(message{kind: delegate, mode: o.file.delegation})
	}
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
		d.changed[i] = d.phase == offering
		d.busy[i], o.unlocking[i] = to == none, to == none && k.held != nl
	case k.held == ex:
		d.values[i] = m.value
	}
	if k.held = to; to == none {
		r.inherited[k.name] = r.inherited[k.name] || r.fault == waiterKeepsValue && d.places[i] == local
		*k, d.places[i], d.values[i] = claim{}, nowhere, blank
	}
}

// beginReturn reports the local locks, or all locks.
func (r *run) beginReturn(n uint8, all bool) {
	o := &r.nodes[n]
	d := &o.daemon
	if d.learning && r.fault != unlockBeforeTold || d.phase >= offering {
		d.mustReturn = true
		return
	}
	if d.returning || o.file.delegation == none {
		return
	}
	d.returning, o.file.returning, d.phase, d.readers = true, true, steady, false
	if r.fault == unlockBeforeReports {
		o.requests.push(message{kind: undelegate})
	}
	for i := range uint8(numbers) {
		if d.places[i] == local || all && d.places[i] == atServers {
			r.report(n, i)
		}
	}
	r.unlockIfReported(n)
}

func (r *run) report(n, i uint8) {
	o := &r.nodes[n]
	d, k := &o.daemon, o.kernel[i]
	o.requests.push(message{kind: report, number: i, name: k.name, mode: k.held, value: d.values[i]})
	d.places[i], d.values[i], o.file.has[i] = atServers, blank, true
	d.reports++
}

// unlockIfReported unlocks the delegation, or converts it for readers.
func (r *run) unlockIfReported(n uint8) {
	switch o := &r.nodes[n]; {
	case o.daemon.reports > 0:
	case o.daemon.phase == reporting:
		r.sendChange(n, settling, settle, pr)
	case r.fault != unlockBeforeReports:
		o.requests.push(message{kind: undelegate})
	}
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
		d.reports--
		r.unlockIfReported(n)
	case delegated, resumed:
		r.takeDelegation(n, m)
	case recall:
		if m.mode == pr && !r.returnsOnly[n] {
			d.readers = !d.returning
			break
		}
		d.backoff = true
		if d.awaitsRoom = r.admits; !r.admits {
			r.beginReturn(n, false)
		}
	case recallEnded:
		d.awaitsRoom = false
	case undelegated:
		d.delegation, d.excluded, d.returning = none, 0, false
		o.file.delegation, o.file.returning = none, false
	}
	r.dispatch(n)
}

func (r *run) takeDelegation(n uint8, m message) {
	o := &r.nodes[n]
	d := &o.daemon
	d.asking = false
	switch {
	case d.phase != steady:
		r.endChange(n, m)
	case m.mode != none:
		d.delegation, d.excluded = m.mode, m.excluded
	case m.kind == delegated && d.delegation == none:
		d.backoff, o.file.delegation = true, none
	default: // the servers may have it in PR
		d.backoff = true
		r.beginReturn(n, false)
	}
}

// restart replaces the daemon. The kernel completes its unlocks, and sends its requests again after it has told its locks.
func (r *run) restart(n uint8) {
	o := &r.nodes[n]
	r.disconnect(n)
	o.restarts++
	o.daemon, o.unlocking = daemon{learning: true}, [numbers]bool{}
	if o.file.delegation != none && r.fault != olderSuccessor {
		o.daemon.asking = true
		o.requests.push(message{kind: resume, mode: o.file.delegation})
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
		if d.places[i] = local; o.file.has[i] {
			d.places[i] = atServers
		}
		if o.file.delegation == ex && (!o.file.has[i] || o.file.returning && r.fault != blankIfInFile) {
			d.values[i] = invalid
		}
		d.mustReturn = d.mustReturn || !o.file.has[i] && k.want != none
		return
	}
	r.finishLearning(n)
}

func (r *run) finishLearning(n uint8) {
	o := &r.nodes[n]
	d, had := &o.daemon, o.file.has
	d.learning = false
	if r.fault == olderSuccessor { // the kernel has not told the delegation, so it is released like any such lock
		o.file.delegation, o.file.returning, d.backoff = none, false, true
		o.requests.push(message{kind: undelegate})
	}
	if d.mustReturn || o.file.returning {
		d.mustReturn = false
		r.beginReturn(n, o.file.returning)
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
	r.dispatch(n)
}
