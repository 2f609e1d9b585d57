//go:build e2e

package logloss_test

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
)

// fault is a violated property.
type fault string

const (
	noFault       fault = ""
	twoHolders    fault = "two holders"
	needlessFence fault = "a machine is ahead although nothing was lost"
	stuck         fault = "an acknowledged machine gets no lock"
)

// model is one search.
type model struct {
	without part
	terms   uint8 // at most maxTerms
	losses  uint8 // at most maxLosses
	// added says that the configuration lacks the node at the start.
	added bool
	// afterReport counts a second holder only if it is granted the lock after the machine has reported.
	afterReport bool
	// tolerated is a fault that the search passes over.
	tolerated fault

	seed maphash.Seed
}

// step changes a world, and reports whether it was possible. If not, the world is discarded.
type step struct {
	text string
	do   func(*world) bool
}

func (m *model) steps() []step {
	steps := []step{
		{"another node is granted the lock", m.grantRival},
		{"the node is added to the configuration", m.addNode},
		{"the doubt closes", m.closeDoubt},
		{"the master ends the sessions of ended processes", m.endDeadSessions},
		{"the machine is stopped and acknowledged", m.acknowledge},
		{"the machine reboots", func(w *world) bool { w.reboot(); return true }},
		{"another node commits an entry", func(w *world) bool { w.commit(); return true }},
		{"a failover begins a term", func(w *world) bool { return m.beginTerm(w, w.log, false) }},
		{"a doubt opens, and nothing is lost", func(w *world) bool { return m.beginTerm(w, w.log, true) }},
	}
	for i := range m.losses {
		steps = append(steps,
			step{fmt.Sprintf("(the log so far is log %d)", i+1), func(w *world) bool { return m.chooseSurvivor(w, i) }},
			step{fmt.Sprintf("only log %d survives, and a doubt opens", i+1), func(w *world) bool { return m.lose(w, i) }})
	}
	for p := range processes {
		add := func(text string, do func(*world, int) bool) {
			steps = append(steps, step{fmt.Sprintf("p%d %s", p, text), func(w *world) bool { return do(w, p) }})
		}
		add("sends a login", m.login)
		add("sends an attach", m.attach)
		add("sends a heartbeat", m.heartbeat)
		add("sends a logout", m.logout)
		add("reads the reply", m.readReply)
		add("is sent a grant", m.grant)
		add("reads the grant", m.readGrant)
		add("unlocks", m.unlock)
		add("exits", func(w *world, p int) bool { w.exit(p); return true })
	}
	return steps
}

// chooseSurvivor decides in advance where a loss will cut the log, so that a world need not keep the entries.
func (m *model) chooseSurvivor(w *world, i uint8) bool {
	if w.chosen != i {
		return false
	}
	w.survivors[i], w.atEnd = w.log, true
	w.chosen++
	return true
}

func (m *model) lose(w *world, i uint8) bool {
	survivor := w.survivors[i]
	if survivor.end == 0 || survivor.end == w.log.end {
		return false
	}
	w.survivors[i], w.lost, w.reported = logState{}, true, false
	return m.beginTerm(w, survivor, true)
}

// take does a step. It fails if too few terms are left to use each survivor: the same story is found without that choice.
func (m *model) take(w *world, s step) bool {
	if !s.do(w) {
		return false
	}
	m.noteCleared(w)
	m.simplify(w)
	terms := w.term()
	for i := range w.survivors {
		if w.survivors[i].end != 0 {
			terms++
		}
	}
	return terms <= m.terms
}

// simplify merges worlds that have the same future.
func (m *model) simplify(w *world) {
	for p, x := range w.procs {
		if x.phase == loggingOut && x.reply == 0 && x.grant == 0 {
			w.exit(p)
		}
	}
	if w.ended <= max(w.procs[0].record, w.procs[1].record) && m.has(otherFiles) {
		w.ended = 0
	}
	for i := range w.survivors {
		l := &w.survivors[i]
		l.settled = l.settled && !m.has(emptySettled)
		if m.has(everyGap) {
			l.doubt = closed
		}
	}
	if w.log.before == [maxTerms + 1]position{} && m.has(emptySettled) {
		w.log.settled = false
	}
	w.reported = w.reported && (!w.log.configured || m.afterReport)
	if w.term() == m.terms {
		w.chosen = m.losses
	}
}

// check returns the fault of a world.
func (m *model) check(w *world) fault {
	switch {
	case w.holders() > 1 && m.afterReport:
		if w.reported && w.rival {
			return twoHolders
		}
	case w.holders() > 1:
		return twoHolders
	case w.log.ahead != noBoot && !w.lost:
		return needlessFence
	case !m.recovers(*w):
		return stuck
	}
	return noFault
}

// recovers reports whether one acknowledgement is enough for the machine to get the lock, without a reboot.
func (m *model) recovers(w world) bool {
	m.acknowledge(&w)
	m.closeDoubt(&w)
	m.addNode(&w)
	return m.login(&w, 0) && m.readReply(&w, 0) && m.attach(&w, 0) && m.readReply(&w, 0) &&
		m.grant(&w, 0) && m.readGrant(&w, 0) && w.procs[0].holds
}

func (m *model) start() world { return world{log: logState{end: at(1), configured: !m.added}} }

// hash is the same for worlds that differ only in the numbers of the processes and survivors.
func (m *model) hash(w world) uint64 {
	if w.survivors[0].end == 0 {
		slices.Reverse(w.survivors[:])
	}
	return min(maphash.Comparable(m.seed, w), maphash.Comparable(m.seed, w.swapped()))
}

// run tries all orders of steps, the shortest first. It returns the number of states, and the first fault with its story.
func (m *model) run() (states int, found fault, story []string) {
	m.seed = maphash.MakeSeed()
	steps, first := m.steps(), m.start()
	parents := map[uint64]uint64{m.hash(first): 0}
	var x world
	for front := []world{first}; len(front) > 0; {
		var next []world
		for i := range front {
			w := &front[i]
			parent := m.hash(*w)
			for _, s := range steps {
				x = *w
				if !m.take(&x, s) || x == *w {
					continue
				}
				h := m.hash(x)
				if _, seen := parents[h]; seen {
					continue
				}
				parents[h] = parent
				if f := m.check(&x); f != noFault && f != m.tolerated {
					return len(parents), f, m.story(parents, h)
				}
				if x.holders() < 2 {
					next = append(next, x)
				}
			}
		}
		front = next
	}
	return len(parents), noFault, nil
}

// story returns the steps to a state.
func (m *model) story(parents map[uint64]uint64, end uint64) (story []string) {
	var path []uint64
	for h := end; parents[h] != 0; h = parents[h] {
		path = append(path, h)
	}
	w := m.start()
	for _, h := range slices.Backward(path) {
		for _, s := range m.steps() {
			if x := w; m.take(&x, s) && m.hash(x) == h {
				w, story = x, append(story, s.text)
				break
			}
		}
	}
	return story
}

func describe(states int, found fault, story []string) string {
	if found == noFault {
		return fmt.Sprintf("%d states, no fault", states)
	}
	return fmt.Sprintf("%d states, %s after %d steps:\n%s", states, found, len(story), strings.Join(story, "\n"))
}
