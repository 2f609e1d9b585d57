//go:build e2e

package logloss_test

import "slices"

// part is a set of parts of the rule, which can be left out.
type part uint32

const (
	// The machine.
	recordGrants    part = 1 << iota // a process records the position of a grant before it uses it
	otherFiles                       // the machine's position includes the files of other running processes
	endedFiles                       // ... and those of ended ones
	unchanged                        // a reply moves a record to a newer term only if the record is as it was at the request
	dropOlder                        // a process drops results of terms older than its record
	beatAfterAttach                  // it sends heartbeats in a term only after it has accepted an attach of that term
	ownAtAttach                      // an attach carries the session's own position
	ownAtLogout                      // ... and so does a logout, also one that is sent for an ended process
	doneAtLogout                     // a process that has sent its logout uses no further grant

	// The master.
	rebootIsNoProof // a login with another boot ID is judged like any other, and does not settle the node
	judgeStrangers  // a node that the configuration lacks is judged too
	frozen          // nothing is granted while a doubt is open
	allConfigured   // a real doubt waits for configured nodes that the log has as logged out
	oneSession      // a node without a session is not cleared
	everySession    // a node is cleared only when all its sessions were heard
	keepSilent      // in a real doubt, a session that was not heard ends only by its logout or with the incarnation
	waitForAhead    // no doubt closes while a machine is ahead
	openLate        // a machine that is ahead opens a doubt if none is open
	keepAhead       // Ahead outlives the term
	keepSettled     // Settled outlives the doubt
	emptySettled    // ... until the next real one
	everyGap        // the state remembers each gap
	firstBefore     // if it remembers only the newest, an open real doubt keeps its first Before

	// reportsInTime is an assumption: a machine that the surviving configuration lacks reports before the doubt closes.
	reportsInTime
)

func (m *model) has(p part) bool { return m.without&p == 0 }

// machinePosition returns the position of the machine as a process reads it.
func (m *model) machinePosition(w *world, p int) position {
	newest := w.procs[p].record
	if m.has(otherFiles) {
		newest = max(newest, w.procs[1-p].record)
	}
	if m.has(endedFiles) {
		newest = max(newest, w.ended)
	}
	return newest
}

// judge handles the report in a call of a process, and returns whether the call may go on. own says whether the report has
// the position of the session.
func (m *model) judge(w *world, p int, own bool) bool {
	l := &w.log
	w.reported = true
	if !l.configured && !m.has(judgeStrangers) {
		return false
	}
	machineAhead := !l.settled && !l.contains(m.machinePosition(w, p))
	sessionAhead := own && l.session[p] && !l.contains(w.procs[p].record)
	if !machineAhead && !sessionAhead {
		return l.ahead == noBoot
	}
	if l.ahead != thisBoot {
		w.commit()
		l.ahead, w.master.cleared = thisBoot, false
	}
	if l.doubt == closed && m.has(openLate) {
		l.doubt = lateDoubt
	}
	return false
}

// login starts a process. One that is rejected ends at once.
func (m *model) login(w *world, p int) bool {
	l := &w.log
	if w.procs[p].phase != absent {
		return false
	}
	if l.incarnation == earlierBoot && !m.has(rebootIsNoProof) {
		l.settled = true
	}
	if !m.judge(w, p, false) && l.ahead != earlierBoot {
		return true
	}
	if l.ahead == earlierBoot {
		w.commit()
		l.ahead = noBoot
	}
	if !l.configured {
		return true
	}
	if l.incarnation == earlierBoot {
		l.endIncarnation()
		w.master.silent, w.master.anyHeard = false, false
	}
	l.incarnation, l.session[p] = thisBoot, true
	w.procs[p] = process{phase: loggingIn, reply: w.commit()}
	return true
}

func (m *model) attach(w *world, p int) bool {
	x := &w.procs[p]
	if x.phase != loggedIn {
		return false
	}
	if m.judge(w, p, m.has(ownAtAttach)) && w.log.session[p] {
		x.reply = w.log.end
	}
	return true
}

// logout ends a session, whose lock stays as an orphan.
func (m *model) logout(w *world, p int) bool {
	l, x := &w.log, &w.procs[p]
	if x.phase != loggedIn {
		return false
	}
	x.phase, x.reply = loggingOut, 0
	if m.has(doneAtLogout) {
		x.grant, x.attached = 0, 0
	}
	if !m.judge(w, p, m.has(ownAtLogout)) || !l.session[p] {
		return true
	}
	x.reply = w.commit()
	l.session[p], w.master.heard[p] = false, false
	if l.owner == ownedBy(p) {
		l.owner = orphaned
	}
	return true
}

func (m *model) heartbeat(w *world, p int) bool {
	x := &w.procs[p]
	if x.phase != loggedIn || w.log.doubt == closed {
		return false
	}
	if x.attached != w.term() && m.has(beatAfterAttach) {
		return false
	}
	if m.judge(w, p, false) && w.log.session[p] {
		w.master.heard[p], w.master.anyHeard = true, true
	}
	return true
}

// readReply reads the reply to a login, attach or logout.
func (m *model) readReply(w *world, p int) bool {
	x := &w.procs[p]
	reply := x.reply
	if reply == 0 {
		return false
	}
	x.record, x.reply = max(x.record, reply), 0
	if x.grant.term() < x.record.term() && m.has(dropOlder) {
		x.grant = 0 // it would be ignored when it is read
	}
	switch x.phase {
	case loggingIn:
		x.phase = loggedIn
	case loggedIn:
		x.attached = reply.term()
	}
	return true
}

func (m *model) readGrant(w *world, p int) bool {
	x := &w.procs[p]
	grant := x.grant
	if grant == 0 || grant.term() > x.attached {
		return false
	}
	x.grant = 0
	if grant > x.record && m.has(recordGrants) {
		x.record = grant
		if x.reply.term() > grant.term() && m.has(unchanged) {
			x.reply = 0 // it would be ignored when it is read
		}
	}
	x.holds = true
	return true
}

func (m *model) mayGrant(w *world) bool { return w.log.doubt == closed || !m.has(frozen) }

// served reports whether the master of this term has a stream to a process, and accepts its requests.
func served(w *world, p int) bool {
	x := &w.procs[p]
	stream := x.attached == w.term() || x.reply.term() == w.term()
	return stream && x.phase == loggedIn && w.log.session[p] && w.log.ahead == noBoot
}

// grant gives a process the lock, or sends it the result again.
func (m *model) grant(w *world, p int) bool {
	if !served(w, p) || !m.mayGrant(w) || w.procs[p].holds {
		return false
	}
	if w.log.owner == free {
		w.commit()
		w.log.owner = ownedBy(p)
	}
	w.procs[p].grant = w.log.end
	return w.log.owner == ownedBy(p)
}

// unlock leaves its reply unread. Reading it would do to the record what another attach does.
func (m *model) unlock(w *world, p int) bool {
	if !served(w, p) || !w.procs[p].holds || w.log.owner != ownedBy(p) {
		return false
	}
	w.commit()
	w.procs[p].holds, w.log.owner = false, free
	return true
}

// grantRival matters only while the machine holds the lock. Before that, it is like any other entry.
func (m *model) grantRival(w *world) bool {
	w.rival = true
	return w.holders() > 1 && w.log.owner == free && m.mayGrant(w)
}

// endDeadSessions ends the sessions of ended processes, without a fence.
func (m *model) endDeadSessions(w *world) bool {
	if !w.log.deadSession {
		return false
	}
	if w.log.doubt == realDoubt && w.master.silent && m.has(keepSilent) {
		return false
	}
	w.commit()
	w.log.deadSession, w.master.silent = false, false
	return true
}

// acknowledge is also a fabric fence. A power fence is a reboot and this step.
func (m *model) acknowledge(w *world) bool {
	w.stop()
	w.commit()
	w.log.endIncarnation()
	w.log.ahead, w.log.settled, w.master = noBoot, true, memory{}
	return true
}

func (m *model) addNode(w *world) bool {
	if w.log.configured {
		return false
	}
	w.commit()
	w.log.configured = true
	return true
}

// noteCleared clears the machine as soon as the master has heard enough.
func (m *model) noteCleared(w *world) {
	if w.log.doubt != realDoubt {
		w.master = memory{}
		return
	}
	waits := w.master.silent
	for p, known := range w.log.session {
		waits = waits || known && !w.master.heard[p]
	}
	if w.master.anyHeard && !m.has(everySession) {
		waits = false
	}
	heard := w.master.anyHeard || !m.has(oneSession)
	if w.master.cleared || heard && !waits && w.log.ahead == noBoot {
		w.master = memory{cleared: true}
	}
}

func (m *model) closeDoubt(w *world) bool {
	l := &w.log
	if l.doubt == closed || l.ahead != noBoot && m.has(waitForAhead) {
		return false
	}
	if l.doubt == realDoubt && !l.settled && !m.accountedFor(w) {
		return false
	}
	w.commit()
	l.doubt, l.settled = closed, l.settled && m.has(keepSettled)
	return true
}

// accountedFor reports whether a real doubt can close without a fence of the machine.
func (m *model) accountedFor(w *world) bool {
	switch {
	case !w.log.configured:
		return w.reported || w.untouched() || !m.has(reportsInTime)
	case w.log.incarnation == noBoot && !m.has(allConfigured):
		return true
	}
	return w.master.cleared
}

// beginTerm elects a master, in a term above all earlier ones, whose log is given.
func (m *model) beginTerm(w *world, l logState, inDoubt bool) bool {
	term := w.term() + 1
	if term > m.terms {
		return false
	}
	if inDoubt {
		m.noteGap(&l, term)
		l.doubt, l.settled = realDoubt, l.settled && !m.has(emptySettled)
	}
	if !m.has(keepAhead) {
		l.ahead = noBoot
	}
	l.end = at(term)
	w.log, w.atEnd, w.master = l, false, memory{silent: l.deadSession}
	return true
}

func (m *model) noteGap(l *logState, term uint8) {
	before := l.end
	if !m.has(everyGap) {
		if l.doubt == realDoubt && m.has(firstBefore) {
			before = slices.Max(l.before[:])
		}
		clear(l.before[:])
	}
	l.before[term] = before
}
