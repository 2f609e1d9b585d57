package pinning_test

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
)

const (
	maxServers = 3
	maxEntries = 5
	// maxWorlds keeps a search within a few hundred megabytes.
	maxWorlds = 1_500_000
)

// dog is what the state knows of the machine's watchdog, and what the machine does once that is committed.
type dog uint8

const (
	fits dog = iota
	paused
	loggedOut
	voided
	idle
	longerTimeout
	longerExpiry
)

func (d dog) String() string {
	return [...]string{"promise", "pause", "logout", "void", "idle mode", "longer timeout", "longer expiry"}[d]
}

type stage uint8

const (
	unpinned stage = iota
	marked
	counts
)

// entry has the state after it. mark names the entry that has marked the pin.
type entry struct {
	term, mark uint8
	pin        stage
	dog        dog
	joined     bool
}

// log has the initial state at index 0.
type log struct {
	entries [maxEntries + 1]entry
	last    uint8
}

func (l *log) state() entry { return l.entries[l.last] }

func (l *log) cut(last uint8) {
	clear(l.entries[last+1:])
	l.last = last
}

func (l *log) has(other *log, index uint8) bool {
	return l.last >= index && l.entries[index].term == other.entries[index].term
}

func (l *log) isBehind(other *log) bool {
	a, b := l.state().term, other.state().term
	return a < b || a == b && l.last < other.last
}

// rule is the product's if it is zero, apart from the bounds and the change. Each other field changes one part of it or of the faults.
type rule struct {
	servers, entries, terms uint8
	// change is how the machine's watchdog can cease to fit. One kind is enough for a search, since pins treat all alike.
	change dog

	// pausesOnly has no pins. Instead a machine suspends its watchdog only when every server has stored the pause.
	pausesOnly bool
	// allowsChange lets Apply accept the change although a pinned machine uses locks.
	allowsChange bool
	// joinsUncovered lets a pinned machine without a fitting watchdog join.
	joinsUncovered bool
	// markedIsFree lets a pin bind only while it counts.
	markedIsFree bool
	// countsAtOnce and dropsAtOnce do not wait until every server has stored the mark.
	countsAtOnce, dropsAtOnce bool
	// forgetsPin lets the removal of a node that uses no locks take its pin along.
	forgetsPin bool
	// anyTerm settles the mark of an earlier term.
	anyTerm bool
	// twoBadDisks is beyond the fault model.
	twoBadDisks bool
}

type world struct {
	logs [maxServers]log
	bad  [maxServers]bool
	// master is -1 for none. appended counts the entries of all terms.
	master         int8
	term, appended uint8
	exposed        bool
}

// storing counts the servers that have an entry of the master.
func (r *rule) storing(w *world, index uint8) (n uint8) {
	for i := range r.servers {
		if w.logs[i].has(&w.logs[w.master], index) {
			n++
		}
	}
	return n
}

// isCommitted reports whether the master's last entry is.
func (r *rule) isCommitted(w *world) bool {
	l := &w.logs[w.master]
	return l.state().term == w.term && r.storing(w, l.last) > r.servers/2
}

// commands yields the states that the master's next entry can lead to.
func (r *rule) commands(w *world) iter.Seq2[string, entry] {
	l := &w.logs[w.master]
	now := l.state()
	now.term = w.term
	binds := now.pin == counts || now.pin == marked && !r.markedIsFree
	type command struct {
		name    string
		allowed bool
		change  func(*entry)
	}
	isOwn := now.pin == marked && (r.anyTerm || l.entries[now.mark].term == w.term)
	isStored := isOwn && r.storing(w, now.mark) == r.servers
	all := []command{
		{"join", !now.joined && (!binds || now.dog == fits || r.joinsUncovered), func(e *entry) { e.joined = true }},
		{fits.String(), now.dog != fits, func(e *entry) { e.dog = fits }},
		{r.change.String(), now.dog == fits && (r.allowsChange || !binds || !now.joined), func(e *entry) { e.dog = r.change }},
		{"leave", now.joined, func(e *entry) { e.joined = false }},
		{"removal", r.forgetsPin && !now.joined, func(e *entry) { e.pin, e.mark = unpinned, 0 }},
		{"mark", !r.pausesOnly && (now.pin != unpinned || now.dog == fits), func(e *entry) { e.pin, e.mark = marked, l.last+1 }},
		{"count", isStored || isOwn && r.countsAtOnce, func(e *entry) { e.pin, e.mark = counts, 0 }},
		{"drop", isStored || isOwn && r.dropsAtOnce, func(e *entry) { e.pin, e.mark = unpinned, 0 }},
	}
	return func(yield func(string, entry) bool) {
		for _, c := range all {
			next := now
			c.change(&next)
			if c.allowed && !yield(c.name, next) {
				return
			}
		}
	}
}

// step is an action and the server that it concerns.
type step struct {
	name   string
	server uint8
}

// steps calls visit for each world that can follow.
func (r *rule) steps(w *world, visit func(step, world)) {
	if w.master >= 0 {
		r.masterSteps(w, func(s step, next world) {
			r.act(&next)
			visit(s, next)
		})
	}
	for i := range r.servers {
		others := w.bad
		others[i] = false
		if r.twoBadDisks || !slices.Contains(others[:], true) {
			for last := range w.logs[i].last {
				next := *w
				next.logs[i].cut(last)
				next.bad[i], next.master = true, -1
				visit(step{"loss", i}, next)
			}
		}
		if w.term < r.terms && r.canWin(w, i) {
			next := *w
			next.master, next.term = int8(i), w.term+1
			visit(step{"election", i}, next)
		}
	}
}

func (r *rule) masterSteps(w *world, visit func(step, world)) {
	master := uint8(w.master)
	for i := range r.servers {
		next := *w
		next.logs[i] = w.logs[master]
		next.bad[i] = w.bad[i] && !r.isCommitted(&next)
		visit(step{"copy", i}, next)
	}
	if w.appended == r.entries {
		return
	}
	for name, e := range r.commands(w) {
		next := *w
		l := &next.logs[master]
		l.last++
		l.entries[l.last] = e
		next.appended++
		next.exposed = w.exposed && e.joined && e.dog != fits // the machine arms its watchdog, or stops, before it says so
		visit(step{name, master}, next)
	}
}

// act lets the machine follow the master's log if that is committed. One that had seen lost entries has been fenced by then.
func (r *rule) act(w *world) {
	if l := &w.logs[w.master]; r.isCommitted(w) {
		e := l.state()
		waits := r.pausesOnly && e.dog == paused && r.storing(w, l.last) < r.servers
		w.exposed = e.joined && e.dog != fits && !waits
	}
}

func (r *rule) canWin(w *world, server uint8) bool {
	votes := uint8(0)
	for i := range r.servers {
		if !w.logs[server].isBehind(&w.logs[i]) {
			votes++
		}
	}
	return votes > r.servers/2
}

// provesFor returns a server that can be elected and would take the watchdog for a proof.
func (r *rule) provesFor(w *world) (uint8, bool) {
	for i := range r.servers {
		e := w.logs[i].state()
		if (e.pin == counts || r.pausesOnly && e.dog == fits) && r.canWin(w, i) {
			return i, true
		}
	}
	return 0, false
}

// sorted returns the same world for all that differ only in the names of the servers.
func (r *rule) sorted(w world) world {
	order := []int{0, 1, 2}[:r.servers]
	slices.SortFunc(order, func(i, j int) int {
		a, b := &w.logs[i], &w.logs[j]
		return cmp.Or(cmp.Compare(a.state().term, b.state().term), cmp.Compare(a.last, b.last))
	})
	out := w
	for to, from := range order {
		out.logs[to], out.bad[to] = w.logs[from], w.bad[from]
		if from == int(w.master) {
			out.master = int8(to)
		}
	}
	return out
}

// search returns the shortest story that ends with a world of the goal, nil if there is none. It begins with a machine that uses locks
// under its watchdog, with and without a pin.
func (r *rule) search(goal func(*world) bool) (story []string, worlds int) {
	type visit struct {
		world
		step
		from int
	}
	var queue []visit
	seen := map[world]bool{}
	add := func(v visit) {
		if key := r.sorted(v.world); !seen[key] {
			seen[key], queue = true, append(queue, v)
		}
		if len(queue) > maxWorlds {
			panic("the bounds are too wide")
		}
	}
	for _, pin := range []stage{unpinned, counts} {
		w := world{term: 1}
		for i := range r.servers {
			w.logs[i].entries[0] = entry{pin: pin, joined: true}
		}
		if pin == unpinned || !r.pausesOnly {
			add(visit{w, step{name: [...]string{unpinned: "unpinned", counts: "pinned"}[pin]}, -1})
		}
	}
	for at := 0; at < len(queue); at++ {
		w := queue[at].world
		if goal(&w) {
			for ; at >= 0; at = queue[at].from {
				story = slices.Insert(story, 0, fmt.Sprintf("%s@%d", queue[at].name, queue[at].server))
			}
			return story, len(queue)
		}
		r.steps(&w, func(s step, next world) { add(visit{next, s, at}) })
	}
	return nil, len(queue)
}

// counterexample returns the shortest story after which the watchdog of an exposed machine can count.
func (r *rule) counterexample() (story []string, worlds int) {
	return r.search(func(w *world) bool {
		_, proves := r.provesFor(w)
		return w.exposed && proves
	})
}
