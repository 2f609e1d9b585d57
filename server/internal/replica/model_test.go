//go:build e2e

package replica_test

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"math/bits"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// This is a model of the rules for disks that forget (DESIGN.md), small enough that all orders of
// events can be tried: servers with terms, votes and logs, two nodes and one exclusive lock. Change
// it before you change a rule. A message may always be lost, so a server that is down, slow or cut
// off is one that takes no part in a step. So is one that refuses its vote.
//
// Servers may join and leave. A replaced disk is one that leaves and another that joins. A disk that
// has left goes on as it is, as if no other server refused it.
//
// Not in the model: time, snapshots, digests, two damaged disks at once. The processes and reboots of
// a node are in server/internal/master/logloss.

// rule is a part of the rules that can be left out.
type rule uint8

const (
	nothing         rule = iota // all rules hold
	doubtful                    // a server that lost power is doubtful: it has no vote in an ordinary election
	doubtfulAck                 // ... and its acknowledgement does not count
	ackForOneLeader             // ... except for the leader that it voted for, until its next loss of power
	openDoubt                   // an election with a doubtful server, while one is absent, opens a doubt
	twoWitnesses                // ... unless two of the voters are in each majority
	committedList               // ... also in each one of the list of servers before, unless the newest is committed
	changeWaits                 // a leader commits its entries before it changes the list of servers
	newTerm                     // a term won in doubt is above all known ones
	clockTerm                   // ... and is never used twice, even if it is forgotten
	evenTerm                    // so is one that an even number of servers wins without one of them
	trustAfterAcks              // no server becomes trusted before it has again what it had acknowledged
	trustConfirmed              // ... or unless a majority has confirmed the leader since its start
	inherit                     // a doubt outlives its master
	allNodes                    // all configured nodes are asked, not only those that the state knows
	programs                    // a node reports what any of its processes has seen, not only its daemon
	quiet                       // in doubt no node is told of a grant that it does not know
	judge                       // a node that has seen lost entries is fenced
	noOlderTerm                 // a node obeys no older term than it has seen
	shownFirst                  // an absent server shows its log before it takes anything; if none has more, the doubt ends
	shownToOpener               // ... to the master that opened the doubt
	removeFirst                 // a disk is replaced after a majority of the others has removed the old one
	lineup                      // an election needs a majority that has not forgotten who joined or left
)

const (
	maxServers = 5
	maxEntries = 12
	nodes      = 2
	none       = -1
)

// op is what an entry says. Behind grant and fenced follows the number of the node.
type op uint8

const (
	opBegin op = iota // first entry of a term
	opDoubt           // first entry of a term won in doubt
	opClose           // end of the doubt
	opGrant
	opOld    = opGrant + nodes // a grant to a node that has been fenced since, also if the servers do not know that
	opFenced = opOld + nodes
	opFree   = opFenced + nodes // the node has unlocked
	opJoin   = opFree + nodes   // a server has a vote from now on; behind it follows its number
	opLeave  = opJoin + maxServers
)

type entry struct {
	term uint8
	op   op
}

// server is one server and its disk.
type server struct {
	term, n  uint8 // n is the length of the log
	log      [maxEntries]entry
	trusted  bool
	complete bool  // the disk has lost nothing, or got it again
	pledge   uint8 // 1 + the leader for which its acknowledgements count though it is doubtful
	lineup   bool  // the disk has forgotten that a server joined or left

	// As a leader in the present term:
	leads     bool
	commit    uint8
	match     [maxServers]uint8 // what each server has acknowledged, if it is not committed
	accounted uint8             // nodes that are cleared or fenced, one bit each
	absent    uint8             // servers whose logs are unknown, one bit each
}

// unknown in server.absent says that the logs of the other servers cannot end the doubt.
const unknown = 1 << 7

type node struct {
	holds       bool
	term, index uint8 // the newest that it has seen
}

type world struct {
	servers [maxServers]server
	nodes   [nodes]node
	cuts    uint8 // how many disks have lost something
	first   uint8 // the servers that had a vote at the start, one bit each

	// What has been committed, whether or not any disk still has it:
	newest position          // the newest entry
	lists  [maxEntries]uint8 // by index, 1 + the term of each entry by which a server joined or left
}

// position is the term of an entry, and the length of the log that it ends.
type position struct{ term, n uint8 }

// event describes a step.
type event struct {
	format string
	args   [3]int8
}

func (e event) String() string {
	args := []any{e.args[0], e.args[1], e.args[2]}
	return fmt.Sprintf(e.format, args[:strings.Count(e.format, "%d")]...)
}

func ev(format string, args ...int) (e event) {
	e.format = format
	for i, a := range args {
		e.args[i] = int8(a)
	}
	return e
}

// search is one run of the model.
type search struct {
	without rule
	servers int
	terms   uint8    // how many terms there may be
	held    bool     // the lock is held at the start
	after   []string // events that have happened before
	entries uint8    // how long a log may be
	losses  uint8    // how many disks may lose something, one after the other
	replace bool     // disks may be replaced
	spares  int      // how many of the servers have no vote at the start; with any, servers may join and leave
	shrinks bool     // servers may leave also without spares
	hasty   bool     // the cluster is below level 5: leaders lack the rule changeWaits, and candidates allow for that
	limit   int      // of states
	every   int      // look for progress from each n-th state
	seed    maphash.Seed
	from    map[uint64]uint64 // the state before each state, by their hashes
	emit    func(w world, e event)
	up      uint8 // servers that may vote, one bit each
}

func (m *search) has(r rule) bool { return m.without != r }

// known is what a log says.
type known struct {
	holder      int
	old         bool  // the holder has been fenced since
	term        uint8 // of the newest master
	doubt       bool
	opened      uint8 // term that opened the doubt
	newestDoubt uint8 // term
	beforeTerm  uint8 // of the master before the doubt
	beforeIndex uint8 // length of the log then
	fenced      uint8 // nodes, since the newest doubt was opened
	members     uint8 // nodes that have had a lock, and were not fenced since
}

// read returns what the first n entries of a log say.
func (m *search) read(s *server, n uint8) known {
	k := known{holder: none}
	for i, e := range s.log[:n] {
		switch {
		case e.op == opBegin:
			k.doubt = k.doubt && m.has(inherit)
			k.term = e.term
		case e.op == opDoubt:
			if !k.doubt {
				k.opened, k.beforeTerm, k.beforeIndex = e.term, k.term, uint8(i)
			}
			k.doubt, k.newestDoubt, k.term, k.fenced = m.has(openDoubt), e.term, e.term, 0
		case e.op == opClose:
			k.doubt = false
		case e.op < opFenced:
			k.old = e.op >= opOld
			k.holder = int(e.op-opGrant) % nodes
			k.members |= 1 << k.holder
		case e.op >= opJoin:
		default:
			n := int(e.op-opFenced) % nodes
			if k.holder == n {
				k.holder = none
			}
			if e.op < opFree {
				k.fenced |= 1 << n
				k.members &^= 1 << n
			}
		}
	}
	return k
}

// voters returns the servers that have a vote by the newest list in a server's log, one bit each.
func (w *world) voters(s int) uint8 {
	set := w.first
	for _, e := range w.servers[s].log[:w.servers[s].n] {
		switch {
		case e.op >= opLeave:
			set &^= 1 << (e.op - opLeave)
		case e.op >= opJoin:
			set |= 1 << (e.op - opJoin)
		}
	}
	return set
}

func (s *server) last() entry { return s.log[s.n-1] }

// atLeast reports whether the log of s is as complete as that of o.
func (s *server) atLeast(o *server) bool {
	return cmp.Or(cmp.Compare(s.last().term, o.last().term), cmp.Compare(s.n, o.n)) >= 0
}

func (s *server) add(o op) {
	s.log[s.n] = entry{s.term, o}
	s.n++
}

// follow makes s a follower in a term, if that is new.
func (s *server) follow(term uint8) {
	if term > s.term {
		s.term, s.pledge, s.leads = term, 0, false
	}
}

// counts reports whether an acknowledgement for a leader counts.
func (m *search) counts(w *world, s, leader int) bool {
	f := &w.servers[s]
	return s == leader || f.trusted || f.pledge == uint8(leader)+1 ||
		!m.has(doubtfulAck) || f.pledge > 0 && !m.has(ackForOneLeader)
}

// steps emits all states that can follow w.
func (m *search) steps(w *world) {
	for s := range m.servers {
		if w.servers[s].n == 0 {
			continue // it has not joined yet
		}
		m.cutPower(w, s)
		m.elect(w, s)
		if !w.servers[s].leads {
			continue
		}
		for f := range m.servers {
			if f != s {
				m.replicate(w, s, f)
				m.replaceDisk(w, s, f)
				m.changeVoters(w, s, f)
			}
		}
		m.serve(w, s)
	}
}

// cutPower ends a server. Its disk may have lost something if all others are complete.
func (m *search) cutPower(w *world, s int) {
	x := *w
	f := &x.servers[s]
	f.trusted, f.leads = f.trusted && !m.has(doubtful), false
	if m.has(ackForOneLeader) {
		f.pledge = 0
	}
	m.emit(x, ev("s%d loses power", s))

	for o := range m.servers {
		if o != s && !w.servers[o].complete {
			return
		}
	}
	if w.cuts >= m.losses {
		return
	}
	x.cuts++
	f.complete = false
	for n := f.n; n > 0; n-- {
		f.lineup = f.lineup || n < f.n && f.log[n].op >= opJoin
		clear(f.log[n:])
		f.n = n
		f.term = f.last().term
		m.emit(x, ev("s%d loses power, and what its disk learned after entry %d", s, int(n)))
	}
}

// newestList returns the index of the newest entry in a server's log by which a server joined or left, or none.
func (s *server) newestList() int {
	for i, e := range slices.Backward(s.log[:s.n]) {
		if e.op >= opJoin {
			return i
		}
	}
	return none
}

// elect makes c master with the votes of each set of servers that suffices.
func (m *search) elect(w *world, c int) {
	voters := w.voters(c)
	for set := range uint8(1 << m.servers) {
		if set&(1<<c) != 0 && set&^(m.up&voters) == 0 && bits.OnesCount8(set) > bits.OnesCount8(voters)/2 {
			m.count(w, c, set)
		}
	}
}

// count makes c master if the votes of a majority suffice.
func (m *search) count(w *world, c int, set uint8) {
	trusted, informed := 0, 0
	for s := range m.servers {
		if set&(1<<s) == 0 {
			continue
		}
		if !w.servers[c].atLeast(&w.servers[s]) {
			return
		}
		if !w.servers[s].lineup || !m.has(lineup) {
			informed++
		}
		if w.servers[s].trusted {
			trusted++
		}
	}
	voters, present := bits.OnesCount8(w.voters(c)), bits.OnesCount8(set)
	// After a stall, doubtful servers also vote beside a trusted majority.
	if trusted > voters/2 && trusted == present {
		if trusted == voters/2+1 {
			m.win(w, c, set, opBegin, false, "s%d is elected")
		}
		return
	}

	// A candidate may not have heard yet that its list is committed.
	list := w.servers[c].newestList()
	mayKnow := list == none || w.lists[list] == w.servers[c].log[list].term+1 || !m.has(committedList)
	mustKnow := list == none
	proven := informed > voters/2
	if m.keepsAll(voters, present, proven, mayKnow) {
		jumps := present < voters && voters%2 == 0 && m.has(evenTerm)
		m.win(w, c, set, opBegin, jumps, "s%d is elected by enough")
	}
	if proven && !m.keepsAll(voters, present, proven, mustKnow) {
		m.win(w, c, set, opDoubt, m.has(newTerm), "s%d is elected in doubt")
	}
}

// keepsAll reports whether an election with doubtful servers needs no doubt.
func (m *search) keepsAll(voters, present int, proven, listCommitted bool) bool {
	absent := voters - present
	if !proven && (absent > 0 || voters <= 2) {
		return false
	}
	if !listCommitted || m.hasty && voters > 2 {
		voters--
	}
	return absent < voters/2 || !m.has(twoWitnesses)
}

// win makes c master with the given votes. The entry first begins its term, which jumps above all forgotten ones or not.
func (m *search) win(w *world, c int, voters uint8, first op, jumps bool, format string) {
	x := *w
	term := uint8(0)
	for s := range m.servers {
		if voters&(1<<s) != 0 {
			term = max(term, x.servers[s].term)
		}
	}
	switch {
	case !jumps:
	case !m.has(clockTerm):
		term += 2
	default:
		term = max(term, newestTerm(w))
	}
	term++

	for s := range m.servers {
		if f := &x.servers[s]; voters&(1<<s) != 0 {
			f.follow(term)
			if !f.trusted {
				f.pledge = uint8(c) + 1
			}
		}
	}

	l := &x.servers[c]
	l.leads, l.commit, l.match, l.accounted, l.absent = true, 0, [maxServers]uint8{}, 0, unknown
	if all := w.voters(c); first == opDoubt && voters != all {
		l.absent = all &^ voters
	}
	l.add(first)
	m.advance(&x, c)
	m.emit(x, ev(format, c))
}

// newestTerm returns the newest term that anything still knows.
func newestTerm(w *world) (term uint8) {
	for _, s := range w.servers {
		term = max(term, s.term)
	}
	for _, n := range w.nodes {
		term = max(term, n.term)
	}
	return term
}

// advance commits what a majority has acknowledged.
func (m *search) advance(w *world, leader int) {
	l := &w.servers[leader]
	voters := w.voters(leader)
	for n := l.n; n > l.commit && l.log[n-1].term == l.term; n-- {
		acks := 1
		for s, match := range l.match {
			if match >= n && voters&(1<<s) != 0 {
				acks++
			}
		}
		if acks > bits.OnesCount8(voters)/2 {
			l.commit = n
		}
	}
	if k := m.read(l, l.commit); k.term == l.term {
		l.catchUp(k.doubt)
		w.noteCommitted(l)
	}
}

// noteCommitted records what a leader has committed in its term.
func (w *world) noteCommitted(l *server) {
	if l.term >= w.newest.term {
		w.newest = position{l.term, l.commit}
	}
	for i, e := range l.log[:l.commit] {
		if e.op >= opJoin {
			w.lists[i] = e.term + 1
		}
	}
}

// losesInSilence reports whether a newer leader lacks a committed entry, and has no doubt about that.
func (w *world) losesInSilence(l *server) bool {
	if !l.leads || l.term < w.newest.term || l.n >= w.newest.n && l.log[w.newest.n-1].term == w.newest.term {
		return false
	}
	return !slices.ContainsFunc(l.log[:l.n], func(e entry) bool { return e.op == opDoubt && e.term > w.newest.term })
}

// replicate emits what follows if a leader sends its log, all of it or what is committed.
func (m *search) replicate(w *world, leader, follower int) {
	l := &w.servers[leader]
	if w.voters(leader)&(1<<follower) == 0 {
		return
	}
	lengths := []uint8{l.n, l.commit}
	if f := &w.servers[follower]; f.trusted && f.term == l.term || l.commit == 0 || l.commit == l.n {
		lengths = lengths[:1] // the rest would change nothing
	}
	for _, n := range lengths {
		x := *w
		if m.send(&x, leader, follower, n) {
			m.emit(x, ev("s%d sends its log to s%d, up to entry %d", leader, follower, int(n)))
		}
	}
}

// send gives a follower the first n entries of the leader's log, unless it refuses.
func (m *search) send(w *world, leader, follower int, n uint8) bool {
	l, f := &w.servers[leader], &w.servers[follower]
	if f.term > l.term || f.term == l.term && f.leads {
		return false
	}
	m.show(l, f, follower)
	f.follow(l.term)
	f.take(l, n)
	if m.counts(w, follower, leader) {
		l.match[follower] = max(l.match[follower], n)
		m.advance(w, leader)
	}
	m.trust(w, leader, follower, n)
	return true
}

// take copies the first n entries of the leader's log as raft does: what has the same term is
// taken for the same entry.
func (s *server) take(l *server, n uint8) {
	for i := range n {
		if i < s.n && s.log[i].term == l.log[i].term {
			continue
		}
		clear(s.log[i:])
		copy(s.log[i:n], l.log[i:n])
		s.n = n
		return
	}
}

// show notes what the log of an absent server has when it first answers.
func (m *search) show(l, f *server, follower int) {
	if l.absent&(1<<follower) == 0 || l.absent&unknown != 0 {
		return
	}
	doubt := slices.IndexFunc(l.log[:l.n], func(e entry) bool { return e == entry{l.term, opDoubt} })
	n := int(f.n)
	if n <= doubt && f.last().term == l.log[n-1].term || !m.has(shownFirst) {
		l.absent &^= 1 << follower
	} else {
		l.absent |= unknown
	}
}

// trust makes a follower trusted that holds the first n entries, if it has caught up.
func (m *search) trust(w *world, leader, follower int, n uint8) {
	l, f := &w.servers[leader], &w.servers[follower]
	k := m.read(l, l.commit)
	// The follower's goal is the commit index of an earlier moment, at least the first entry of this term.
	if k.term != l.term || m.read(l, n).term != l.term || n < l.match[follower] && m.has(trustAfterAcks) {
		return
	}
	confirmed, voters := 0, w.voters(leader)
	for s := range m.servers {
		if voters&(1<<s) != 0 && w.servers[s].term == l.term && m.counts(w, s, leader) {
			confirmed++
		}
	}
	if confirmed > bits.OnesCount8(voters)/2 || !m.has(trustConfirmed) {
		f.catchUp(k.doubt)
	}
}

// catchUp makes a server trusted that has all that is committed. While a doubt is open, that may not be all that was, so its
// disk still counts as the bad one: if an absent server lost the same entries, its log would end the doubt.
func (s *server) catchUp(doubt bool) {
	s.trusted, s.pledge, s.lineup = true, 0, false
	s.complete = s.complete || !doubt
}

// replaceDisk gives a server an empty disk and then the data of the leader.
func (m *search) replaceDisk(w *world, leader, old int) {
	l := &w.servers[leader]
	if !m.replace || l.commit != l.n || !m.canDoWithout(w, leader, old) && m.has(removeFirst) {
		return
	}
	x := *w
	x.servers[old] = server{term: l.term, n: l.n, log: l.log, trusted: true, complete: true}
	x.servers[leader].match[old] = l.n
	if l.absent&(1<<old) != 0 {
		x.servers[leader].absent = unknown // a new disk does not show what the old one had
	}
	m.emit(x, ev("the disk of s%d is replaced by s%d", old, leader))
}

// canDoWithout reports whether the servers that keep their votes are enough without one.
func (m *search) canDoWithout(w *world, leader, without int) bool {
	l := &w.servers[leader]
	present, others := 0, w.voters(leader)&^(1<<without)
	for s := range m.servers {
		f := &w.servers[s]
		if others&(1<<s) != 0 && f.term == l.term && f.n == l.n && m.counts(w, s, leader) && (s == leader || f.trusted) {
			present++
		}
	}
	return present > bits.OnesCount8(others)/2
}

// changeVoters lets a new server join that has caught up, or a server leave. raft does so when an
// entry of the leader's term and the change before are committed.
func (m *search) changeVoters(w *world, leader, s int) {
	l := &w.servers[leader]
	if m.spares == 0 && !m.shrinks || l.newestList() >= int(l.commit) || m.read(l, l.commit).term != l.term {
		return
	}
	if l.commit < l.n && m.has(changeWaits) && !m.hasty {
		return
	}
	x := *w
	switch {
	case l.n == m.entries:
	case w.servers[s].n == 0:
		x.servers[s] = server{term: l.term, n: l.n, log: l.log, trusted: true, complete: true}
		x.servers[leader].match[s] = l.n
		m.propose(&x, leader, opJoin+op(s), ev("s%d lets s%d join", leader, s))
	case w.voters(leader)&(1<<s) != 0 && m.canDoWithout(w, leader, s):
		m.propose(&x, leader, opLeave+op(s), ev("s%d lets s%d leave", leader, s))
	}
}

// serve emits what a master and the nodes do.
func (m *search) serve(w *world, leader int) {
	l := &w.servers[leader]
	done, all := m.read(l, l.commit), m.read(l, l.n)
	if done.term != l.term {
		return
	}
	if l.commit == l.n || l.newestList() == int(l.commit) {
		for n := range nodes {
			m.attach(w, leader, n, done)
		}
	}
	if l.commit < l.n {
		return // one command at a time is enough
	}
	unaccounted := uint8(1<<nodes-1) &^ l.accounted &^ all.fenced
	if !m.has(allNodes) {
		unaccounted &= all.members
	}

	for n := range nodes {
		if all.holder == n || all.doubt && unaccounted&(1<<n) != 0 {
			x := *w
			x.fence(n)
			x.servers[leader].accounted |= 1 << n
			m.propose(&x, leader, opFenced+op(n), ev("s%d fences n%d", leader, n))
		}
		if w.nodes[n].holds && all.holder == n && !all.old && !all.doubt && w.nodes[n].term <= l.term {
			x := *w
			x.nodes[n] = node{term: l.term}
			m.propose(&x, leader, opFree+op(n), ev("n%d unlocks at s%d", n, leader))
		}
		if all.holder == none && !all.doubt {
			x := *w
			m.propose(&x, leader, opGrant+op(n), ev("s%d grants n%d the lock", leader, n))
		}
	}
	if !all.doubt {
		return
	}
	x := *w
	switch {
	case unaccounted == 0:
		m.propose(&x, leader, opClose, ev("s%d ends the doubt, all nodes are accounted for", leader))
	case l.absent == 0 && (all.opened == l.term || !m.has(shownToOpener)):
		m.propose(&x, leader, opClose, ev("s%d ends the doubt, all logs are known", leader))
	}
}

// fence cuts a node off and boots it. It asks for nothing that was granted before.
func (w *world) fence(n int) {
	w.nodes[n] = node{}
	for s := range w.servers {
		for i, e := range w.servers[s].log {
			if e.op == opGrant+op(n) {
				w.servers[s].log[i].op = opOld + op(n)
			}
		}
	}
}

// propose adds a command to a leader's log.
func (m *search) propose(w *world, leader int, o op, e event) {
	if w.servers[leader].n < m.entries {
		w.servers[leader].add(o)
		m.advance(w, leader)
		m.emit(*w, e)
	}
}

// attach lets a node talk to a master.
func (m *search) attach(w *world, leader, n int, k known) {
	x := *w
	l, a := &x.servers[leader], &x.nodes[n]
	if a.term > l.term && m.has(noOlderTerm) {
		return
	}
	if !m.has(programs) && k.members&(1<<n) == 0 {
		l.accounted |= 1 << n // its daemon has seen nothing that is lost
		m.emit(x, ev("the daemon of n%d attaches to s%d", n, leader))
		return
	}

	if !k.doubt && !a.holds && k.holder != n {
		return // nothing to learn
	}

	ahead := a.term < k.newestDoubt && (a.term > k.beforeTerm || a.term == k.beforeTerm && a.index > k.beforeIndex)
	if ahead && m.has(judge) {
		return // it is fenced
	}
	l.accounted |= 1 << n
	a.term, a.index = l.term, l.commit
	if k.holder == n && !k.old && (!k.doubt || !m.has(quiet)) {
		a.holds = true
	}
	m.emit(x, ev("n%d attaches to s%d", n, leader))
}

// plain forgets what no rule looks at, and sorts the servers, which are alike.
func (m *search) plain(w world) world {
	for s := range m.servers {
		l := &w.servers[s]
		if !l.leads {
			l.commit, l.match, l.accounted, l.absent = 0, [maxServers]uint8{}, 0, 0
			continue
		}
		for i := range l.match {
			if l.match[i] <= l.commit {
				l.match[i] = 0
			}
		}
		if k := m.read(l, l.n); !k.doubt {
			l.accounted, l.absent = 0, unknown
		} else if l.absent&unknown != 0 {
			l.absent = unknown
		}
	}
	for i := range w.nodes {
		if !w.nodes[i].holds {
			w.nodes[i].index = 0
		}
	}

	var order [maxServers]int
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order[:m.servers], func(a, b int) int { return compareServers(&w.servers[a], &w.servers[b]) })
	return w.reorder(order, m.servers)
}

func compareServers(a, b *server) int {
	flags := func(s *server) (n int) {
		for i, f := range []bool{s.trusted, s.complete, s.leads, s.pledge > 0, s.lineup} {
			if f {
				n |= 1 << i
			}
		}
		return n
	}
	c := cmp.Or(cmp.Compare(a.term, b.term), cmp.Compare(a.n, b.n), cmp.Compare(flags(a), flags(b)), cmp.Compare(a.commit, b.commit))
	if c != 0 {
		return c
	}
	kind := func(o op) op { // without the numbers of servers, which the order changes
		switch {
		case o >= opLeave:
			return opLeave
		case o >= opJoin:
			return opJoin
		}
		return o
	}
	return slices.CompareFunc(a.log[:a.n], b.log[:b.n], func(x, y entry) int {
		return cmp.Or(cmp.Compare(x.term, y.term), cmp.Compare(kind(x.op), kind(y.op)))
	})
}

// reorder puts the servers into another order: the new s is the old order[s].
func (w world) reorder(order [maxServers]int, servers int) world {
	x := w
	var place [maxServers]int
	for i, o := range order {
		place[o] = i
	}
	x.first = 0
	for i := range servers {
		x.first |= w.first >> order[i] & 1 << i
		s := w.servers[order[i]]
		for n, e := range s.log[:s.n] {
			switch {
			case e.op >= opLeave:
				s.log[n].op = opLeave + op(place[e.op-opLeave])
			case e.op >= opJoin:
				s.log[n].op = opJoin + op(place[e.op-opJoin])
			}
		}
		if s.pledge > 0 {
			s.pledge = uint8(place[s.pledge-1]) + 1
		}
		match, absent := s.match, s.absent
		s.match, s.absent = [maxServers]uint8{}, absent&unknown
		for o := range servers {
			s.match[place[o]] = match[o]
			s.absent |= absent >> o & 1 << place[o]
		}
		x.servers[i] = s
	}
	return x
}

// start is a cluster in which n0 holds the lock, or the lock is free. Only a majority of the servers
// knows the present term.
func (m *search) start() (w world) {
	voters := m.servers - m.spares
	w.first = 1<<voters - 1
	for i := range m.servers {
		s := &w.servers[i]
		s.trusted, s.complete = true, true
		if i >= voters {
			continue
		}
		s.add(opBegin)
		if i > voters/2 {
			continue
		}
		s.term = 1
		s.add(opBegin)
		if m.held {
			s.add(opGrant)
		}
	}
	w.servers[0].leads, w.servers[0].commit, w.servers[0].absent = true, w.servers[0].n, unknown
	w.newest = position{1, w.servers[0].n}
	w.nodes[0] = node{m.held, 1, w.servers[0].n}
	return w
}

// opening is the state after the events that have happened before.
func (m *search) opening() world {
	w := m.start()
	for _, text := range m.after {
		now, found := w, false
		m.emit = func(x world, e event) {
			if !found && e.String() == text {
				w, found = x, true
			}
		}
		m.steps(&now)
		if !found {
			panic("no step: " + text)
		}
	}
	return w
}

func (m *search) hash(w world) uint64 { return maphash.Comparable(m.seed, m.plain(w)) }

// run tries all orders of events, the shortest first. It returns how many states there are, and the
// first story that ends with two holders or with a cluster that cannot go on.
func (m *search) run() (states, depth int, fault string) {
	m.seed, m.from, m.up = maphash.MakeSeed(), map[uint64]uint64{}, 1<<m.servers-1
	first := m.opening()
	m.from[m.hash(first)] = 0
	for front := []world{first}; len(front) > 0; depth++ {
		var next []world
		for i := range front {
			w := &front[i]
			states++
			if fault = m.fault(w, states); fault != "" {
				return states, depth, fault + m.story(m.hash(*w))
			}
			parent := m.hash(*w)
			m.emit = func(x world, _ event) {
				if !m.within(&x) {
					return
				}
				x = m.plain(x)
				h := maphash.Comparable(m.seed, x)
				if _, seen := m.from[h]; !seen && len(m.from) < m.limit {
					m.from[h] = parent
					next = append(next, x)
				}
			}
			m.steps(w)
		}
		front = next
	}
	return states, depth, ""
}

// within reports whether a state belongs to the part that is searched.
func (m *search) within(w *world) bool {
	for s := range m.servers {
		if w.servers[s].term > m.terms || w.servers[s].n > m.entries {
			return false
		}
	}
	return true
}

// fault returns what is wrong with a state, "" for nothing.
func (m *search) fault(w *world, number int) string {
	if w.nodes[0].holds && w.nodes[1].holds {
		return "two holders:"
	}
	for s := range m.servers {
		if m.without == nothing && w.losesInSilence(&w.servers[s]) { // without a rule, the story must show the harm
			return "a committed entry is lost without a doubt:"
		}
	}
	if m.every == 0 || number%m.every != 0 {
		return ""
	}
	for up := range uint8(1 << m.servers) {
		if bits.OnesCount8(up) <= m.servers/2 {
			continue
		}
		if lack := m.goesOn(*w, up); lack != "" {
			return fmt.Sprintf("%s with servers %b:", lack, up)
		}
	}
	return ""
}

// goesOn returns what keeps some servers from granting locks with working fences, while the others stay away for ever;
// "" for nothing. The first master cannot fence, and must hand over.
func (m *search) goesOn(w world, up uint8) string {
	was := *m
	m.entries, m.up = maxEntries, up
	defer func() { *m = was }()

	for s := range m.servers {
		w.servers[s].leads = false
	}
	first := m.electAny(&w, none)
	if first == none {
		return "no master"
	}
	const enough = 4 // servers, to do without one
	spared := m.servers - bits.OnesCount8(up)
	mustResume := spared == 0 && m.servers > 1 || spared == 1 && m.servers >= enough
	if mustResume && w.servers[first].last().op == opDoubt {
		return "a needless doubt"
	}

	leader := first
	if m.servers > 1 {
		m.feed(&w, first)
		if leader = m.electAny(&w, first); leader == none || !w.servers[leader].trusted || w.servers[leader].last().op != opBegin {
			return "no handover"
		}
	}
	if !m.grantsAgain(w, leader) {
		return "no grant"
	}
	return ""
}

// electAny elects the server with the most complete log among those that are up, except the given one. It avoids a doubt if it
// can. The result is that server, or none.
func (m *search) electAny(w *world, except int) int {
	best := none
	for c := range m.servers {
		if c != except && m.up&(1<<c) != 0 && (best == none || w.servers[c].atLeast(&w.servers[best])) {
			best = c
		}
	}
	before, leader := *w, none
	m.emit = func(x world, _ event) {
		if leader == none || x.servers[best].last().op == opBegin {
			*w, leader = x, best
		}
	}
	m.elect(&before, best)
	return leader
}

// feed gives the leader's log to all servers that are up. The second round tells them what is committed.
func (m *search) feed(w *world, leader int) {
	for range 2 {
		for f := range m.servers {
			if f != leader && m.up&(1<<f) != 0 {
				m.send(w, leader, f, w.servers[leader].n)
			}
		}
	}
}

// grantsAgain reports whether a leader's fences end any doubt.
func (m *search) grantsAgain(won world, leader int) bool {
	for range 4 * nodes {
		m.feed(&won, leader)
		l := &won.servers[leader]
		k := m.read(l, l.commit)
		if k.term == l.term && !k.doubt {
			return true
		}
		now, done := won, false
		m.emit = func(x world, e event) {
			if !done && (strings.Contains(e.format, "fences") || strings.Contains(e.format, "ends the doubt")) {
				won, done = x, true
			}
		}
		m.serve(&now, leader)
	}
	return false
}

// story describes the steps to a state.
func (m *search) story(end uint64) string {
	var path []uint64
	for h := end; h != 0; h = m.from[h] {
		path = append(path, h)
	}
	slices.Reverse(path)

	var text strings.Builder
	w := m.opening()
	for _, h := range path[1:] {
		now, found := w, false
		m.emit = func(x world, e event) {
			if !found && m.hash(x) == h {
				w, found = x, true
				fmt.Fprintf(&text, "\n  %v", e)
			}
		}
		m.steps(&now)
	}
	return text.String()
}

// number returns the value of an environment variable, or the usual one.
func number(name string, usual int) int {
	if n, err := strconv.Atoi(os.Getenv(name)); err == nil {
		return n
	}
	return usual
}

// check runs a search that must find no fault.
func (m *search) check(t *testing.T) {
	t.Helper()
	states, depth, fault := m.run()
	t.Logf("%d states, up to %d steps, complete: %v", states, depth, len(m.from) < m.limit)
	if fault != "" {
		t.Error(fault)
	}
}

// TestModel_OneHolder tries all orders of events with three, four and five servers, the shortest first, and looks for progress
// from a sample of the states. GULM_TERMS, GULM_ENTRIES, GULM_LOSSES and GULM_STATES make it larger.
func TestModel_OneHolder(t *testing.T) {
	proctest.Long(t)
	for servers := 3; servers <= maxServers; servers++ {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			m := search{
				servers: servers, terms: uint8(number("GULM_TERMS", 2)), entries: uint8(number("GULM_ENTRIES", 6)), losses: uint8(number("GULM_LOSSES", 1)),
				limit: number("GULM_STATES", 700_000), held: true, replace: true, every: 100,
			}
			m.check(t)
		})
	}
}

// TestModel_ServersJoinAndLeave tries all orders of events in clusters of three, four and five, which each server
// may leave. Another one may come to the first two.
func TestModel_ServersJoinAndLeave(t *testing.T) {
	proctest.Long(t)
	for voters := 3; voters <= maxServers; voters++ {
		t.Run(fmt.Sprint(voters), func(t *testing.T) {
			servers := min(voters+1, maxServers)
			m := search{
				servers: servers, spares: servers - voters, shrinks: true, terms: uint8(number("GULM_TERMS", 3)), entries: uint8(number("GULM_ENTRIES", 5)),
				losses: uint8(number("GULM_LOSSES", 1)), limit: number("GULM_STATES", 300_000), held: true,
			}
			m.check(t)
		})
	}
}

// afterChange are the steps to a state in which a server was replaced by another one, while a third was away.
var afterChange = []string{
	"s0 lets s3 join", "s0 sends its log to s1, up to entry 3", "s0 sends its log to s3, up to entry 3",
	"s0 lets s1 leave", "s0 sends its log to s3, up to entry 4",
}

// TestModel_OldDisk tries all orders of events after a change of the servers that one was away from.
func TestModel_OldDisk(t *testing.T) {
	proctest.Long(t)
	m := search{servers: 4, spares: 1, terms: 2, entries: 5, losses: 1, limit: 1_000_000, after: afterChange}
	m.check(t)
}

// grantedBeside returns the steps to a state in which two of three servers have granted the lock, while the former
// master alone knows of a change of the servers.
func grantedBeside(change string) []string {
	return []string{
		change, "s1 is elected", "s1 sends its log to s2, up to entry 3", "s1 grants n0 the lock", "s1 sends its log to s2, up to entry 4", "n0 attaches to s1",
	}
}

// forgottenVote are the steps to a state in which one of four servers is master of three, by a vote that is forgotten.
var forgottenVote = []string{"s0 lets s1 leave", "s2 loses power", "s0 is elected", "s3 loses power, and what its disk learned after entry 1"}

// TestModel_UncommittedChange tries all orders of events after a change of the servers that was never committed.
func TestModel_UncommittedChange(t *testing.T) {
	proctest.Long(t)
	for _, m := range []search{
		{servers: 4, after: grantedBeside("s0 lets s3 join")},
		{servers: 4, after: grantedBeside("s0 lets s2 leave")},
		{servers: 5, after: forgottenVote},
	} {
		m.spares, m.terms, m.entries, m.losses, m.limit = 1, 3, 6, 1, number("GULM_STATES", 300_000)
		m.check(t)
	}
}

// recounted returns the steps to a state in which a grant on two of four disks is committed by a list that only the leader has.
func recounted(change string) []string {
	return []string{"s0 grants n0 the lock", "s0 sends its log to s1, up to entry 3", change, "n0 attaches to s0"}
}

// TestModel_HastyChange tries all orders of events with leaders that change the servers while a grant is not committed.
func TestModel_HastyChange(t *testing.T) {
	proctest.Long(t)
	granted := []string{"s0 grants n0 the lock"}
	for _, m := range []search{
		{servers: 3, spares: 1, after: granted},
		{servers: 4, spares: 1, after: granted},
		{servers: 5, spares: 1, after: recounted("s0 lets s2 leave")},
		{servers: 5, spares: 1, after: recounted("s0 lets s4 join")},
		{servers: 5, after: granted},
	} {
		m.hasty, m.shrinks = true, true
		m.terms, m.entries, m.losses, m.limit = 2, 5, 1, number("GULM_STATES", 300_000)
		m.check(t)
	}
}

// TestModel_EachRuleIsNeeded: if one rule is left out, two nodes hold the lock.
func TestModel_EachRuleIsNeeded(t *testing.T) {
	proctest.Long(t)
	const forgets = "s0 loses power, and what its disk learned after entry 2"
	three := search{servers: 3, terms: 2, entries: 6, losses: 1, held: true, limit: 1_000_000}
	lone := search{servers: 1, terms: 14, entries: 8, losses: 2, held: true, limit: 1_000_000}
	five := search{servers: 5, terms: 2, entries: 5, losses: 1, limit: 1_000_000}
	later := three
	later.terms = 3
	replaced := three
	replaced.replace = true
	four := search{servers: 4, spares: 1, terms: 2, entries: 5, losses: 1, limit: 1_000_000}
	shrinking := search{servers: 5, spares: 1, terms: 2, entries: 6, losses: 1, limit: 1_000_000}
	othersResume := []string{"s1 loses power, and what its disk learned after entry 2", "s1 is elected by enough", "s1 sends its log to s3, up to entry 3"}
	changing := four
	changing.terms, changing.entries = 3, 6

	tests := []struct {
		name    string
		without rule
		search  search
		after   []string
	}{
		{"doubtful", doubtful, three, nil},
		{"doubtfulAck", doubtfulAck, three, nil},
		{"ackForOneLeader", ackForOneLeader, three, []string{"s0 sends its log to s2, up to entry 3", "s1 loses power", "s2 is elected in doubt"}},
		{"openDoubt", openDoubt, three, nil},
		{"twoWitnesses", twoWitnesses, five, []string{
			"s0 grants n0 the lock", "s0 sends its log to s1, up to entry 3", "s0 sends its log to s2, up to entry 3", "n0 attaches to s0",
		}},
		{"committedList of four", committedList, changing, grantedBeside("s0 lets s3 join")},
		{"committedList of two", committedList, changing, grantedBeside("s0 lets s2 leave")},
		{"changeWaits to three", changeWaits, shrinking, slices.Concat(recounted("s0 lets s2 leave"), othersResume)},
		{"changeWaits to five", changeWaits, shrinking, slices.Concat(recounted("s0 lets s4 join"), othersResume)},
		{"evenTerm", evenTerm, shrinking, forgottenVote},
		{"newTerm", newTerm, three, []string{"s0 loses power, and what its disk learned after entry 1"}},
		{"clockTerm", clockTerm, lone, nil},
		{"trustAfterAcks", trustAfterAcks, five, []string{
			"s0 grants n0 the lock", "s0 sends its log to s1, up to entry 3", "s1 loses power, and what its disk learned after entry 2",
			"s0 sends its log to s3, up to entry 2", "s0 sends its log to s1, up to entry 2",
		}},
		{"trustConfirmed", trustConfirmed, three, nil},
		{"inherit", inherit, later, []string{forgets}},
		{"allNodes", allNodes, three, nil},
		{"programs", programs, three, []string{forgets}},
		{"quiet", quiet, three, []string{"n0 unlocks at s0"}},
		{"judge", judge, three, []string{forgets}},
		{"noOlderTerm", noOlderTerm, three, nil},
		{"shownFirst", shownFirst, three, nil},
		{"shownToOpener", shownToOpener, later, []string{forgets}},
		{"removeFirst", removeFirst, replaced, nil},
		{"lineup", lineup, four, append(slices.Clone(afterChange), "s1 loses power, and what its disk learned after entry 1", "s1 is elected in doubt")},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			m := tt.search
			m.without, m.after = tt.without, tt.after
			states, _, fault := m.run()
			t.Logf("%d states; %s", states, fault)
			if !strings.HasPrefix(fault, "two holders") {
				t.Error("one holder at most: the rule is not needed")
			}
		})
	}
}
