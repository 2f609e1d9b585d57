//go:build e2e

package logloss_test

import (
	"slices"

	"lock_gulmd/server/internal/state"
)

const (
	processes = 2
	maxLosses = 2
	maxTerms  = 4
)

// position is a term and an index, ordered like them, or 0 for none. An index is only ever compared with the end of a
// surviving log in the same term, so it counts how many of those ends the term has passed.
type position uint8

const indexes = maxLosses + 1

func at(term uint8) position    { return position(term * indexes) }
func (p position) term() uint8  { return uint8(p / indexes) }
func (p position) index() uint8 { return uint8(p % indexes) }

// boot is a boot ID in the log, relative to that of the machine.
type boot uint8

const (
	noBoot boot = iota
	thisBoot
	earlierBoot
)

type doubt uint8

const (
	closed doubt = iota
	realDoubt
	lateDoubt
)

// owner is whom the log has as the holder of the lock.
type owner uint8

const (
	free         owner = iota
	orphaned           // the node, without a running process
	firstProcess       // the number of the process is added
)

func ownedBy(p int) owner { return firstProcess + owner(p) }

// logState is what a log says.
type logState struct {
	end position
	// before has, for each term that began with a real doubt, the last position before its gap.
	before      [maxTerms + 1]position
	doubt       doubt
	configured  bool
	settled     bool
	ahead       boot
	incarnation boot
	session     [processes]bool // of the running processes
	deadSession bool            // a session whose process has ended
	owner       owner
}

// contains reports whether a position is in none of the gaps that the log remembers.
func (l *logState) contains(p position) bool {
	for term, before := range l.before {
		if before == 0 {
			continue
		}
		d := state.Doubt{Term: uint64(term), BeforeTerm: uint64(before.term()), BeforeIndex: uint64(before.index())}
		if _, known := d.SeenUpTo(uint64(p.term()), uint64(p.index())); !known {
			return false
		}
	}
	return true
}

// endIncarnation ends the sessions and the lock of the node.
func (l *logState) endIncarnation() {
	l.incarnation, l.session, l.deadSession, l.owner = noBoot, [processes]bool{}, false, free
}

// memory is what the master has learned in its term about an open real doubt.
type memory struct {
	heard    [processes]bool
	anyHeard bool
	silent   bool // the log has a session whose process ended before it was heard
	cleared  bool
}

type phase uint8

const (
	absent phase = iota
	loggingIn
	loggedIn
	loggingOut
)

type process struct {
	phase    phase
	record   position // its file
	attached uint8    // the term of the last acknowledged attach
	reply    position // unread, to a login, attach or logout
	grant    position // unread
	holds    bool
}

type world struct {
	log logState
	// survivors are earlier states of the log, to each of which one loss can return. Unused ones are zero.
	survivors [maxLosses]logState
	chosen    uint8 // how many survivors there have been
	atEnd     bool  // nothing was committed since the newest survivor was chosen
	master    memory

	procs  [processes]process
	ended  position // the newest in the files of ended processes
	orphan bool     // the machine holds the lock without a process

	// Only the assumption and the properties read these.
	lost     bool // there has been a loss
	reported bool // the machine has reported since the last loss
	rival    bool // another node holds the lock
}

func (w *world) term() uint8 { return w.log.end.term() }

// commit notes that an entry is added, and returns its position.
func (w *world) commit() position {
	if w.atEnd {
		w.log.end++
		w.atEnd = false
	}
	return w.log.end
}

// eachLog visits the log and all that can come back.
func (w *world) eachLog(visit func(*logState)) {
	visit(&w.log)
	for i := range w.survivors {
		visit(&w.survivors[i])
	}
}

func (w *world) holders() (n int) {
	for _, holds := range [...]bool{w.procs[0].holds, w.procs[1].holds, w.orphan, w.rival} {
		if holds {
			n++
		}
	}
	return n
}

// untouched reports whether no process has run since the machine booted, or none that got a reply.
func (w *world) untouched() bool { return w.procs == [processes]process{} && w.ended == 0 }

// exit ends a process. Its file stays, and what it holds becomes an orphan.
func (w *world) exit(p int) {
	w.ended = max(w.ended, w.procs[p].record)
	w.orphan = w.orphan || w.procs[p].holds
	w.master.silent = w.master.silent || w.log.session[p] && !w.master.heard[p]
	w.procs[p], w.master.heard[p] = process{}, false
	w.eachLog(func(l *logState) {
		l.deadSession = l.deadSession || l.session[p]
		l.session[p] = false
		if l.owner == ownedBy(p) {
			l.owner = orphaned
		}
	})
}

// stop ends all processes and holders, and keeps the boot and its files.
func (w *world) stop() {
	for p := range processes {
		w.exit(p)
	}
	w.orphan = false
}

func (w *world) reboot() {
	w.stop()
	w.ended, w.reported = 0, false
	w.eachLog(func(l *logState) {
		if l.incarnation == thisBoot {
			l.incarnation = earlierBoot
		}
		if l.ahead == thisBoot {
			l.ahead = earlierBoot
		}
	})
}

// swapped returns the same world with the numbers of the processes exchanged.
func (w world) swapped() world {
	slices.Reverse(w.procs[:])
	slices.Reverse(w.master.heard[:])
	w.eachLog(func(l *logState) {
		slices.Reverse(l.session[:])
		if l.owner >= firstProcess {
			l.owner = ownedBy(1 - int(l.owner-firstProcess))
		}
	})
	return w
}
