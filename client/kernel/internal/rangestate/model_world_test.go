//go:build e2e

package rangestate_test

import (
	"slices"

	"lock_gulmd/client/kernel/internal/rangestate"
)

const (
	nodes    = 2
	numbers  = 2 // of locks, for each node
	maxNames = 3
)

type mode uint8

const (
	none mode = iota
	nl
	pr
	ex
)

func (m mode) String() string { return [...]string{"none", "NL", "PR", "EX"}[m] }

func conflict(a, b mode) bool { return a >= pr && b >= pr && max(a, b) == ex }

// value is the version of a value block, relative to the newest write, so that the number of writes adds no states.
type value uint8

const (
	blank value = iota
	newest
	older
	invalid
)

// fault is one deviation from the design, or from its assumptions.
type fault uint8

const (
	noFault fault = iota
	grantAfterRecall
	releaseBeforeStop
	releaseBeforeFence
	unlockBeforeReports
	unlockBeforeTold
	noInvalidation
	localOnBusyNumber
	refuseCoveredTry
	noSecondRecall
	requestPassesRelease
	recallStaysSent
	anyReportKeepsValues
	blankIfInFile
	olderSuccessor
	waiterKeepsValue
	writeUnderShared
	serversWriteUnderShared
	readUnderExclusive
	grantDuringChange
	keepWriter
	keepValue
	keepSibling
	excludeAwaited
	changeNotNoted
	coverWriter
	coverValue
	offerShared
	takeChanged
	keepTakenValue
)

// bounds say which steps a search takes.
type bounds struct {
	inodes   []uint8 // the inode of each name
	modes    []mode
	calls    uint8 // requests, conversions and unlocks of both kernels, and returns that a daemon starts by itself
	restarts [nodes]uint8
	tries    bool
	defers   bool        // daemons keep releases back
	admits   bool        // a recall waits for room
	ahead    bool        // daemons request, convert and share the delegation without need
	fills    bool        // notes of node 0 may fail
	failure  bool        // node 0 may fail
	old      [nodes]bool // the daemon has no delegations
	fault    fault
	prefix   []step // leads to the first state

	shares bool // level 3
}

type kind uint8

// Requests and replies.
const (
	_ kind = iota
	lock
	convert
	weaken  // writes the value block, if it has one
	restore // returns to the mode that the kernel has told
	unlock  // writes the value block, if it has one
	report
	delegate // requests or converts
	resume   // converts to the noted mode
	undelegate
	takeBack // converts to EX, and asks for an offer
	drop     // unlocks what is taken back
	settle   // converts after reports or drops
	granted
	refused
	unlocked
	reported
	delegated // refused, if it has no mode
	resumed   // likewise
	recall
	undelegated
	askRoom
	recallEnded
)

var kindNames = [...]string{
	"", "lock", "convert", "weaken", "restore", "unlock", "report", "delegate", "resume", "undelegate", "takeBack", "drop", "settle",
	"granted", "refused", "unlocked", "reported", "delegated", "resumed", "recall", "undelegated", "askRoom", "recallEnded",
}

type message struct {
	kind         kind
	number, name uint8
	mode         mode
	value        value
	try          bool
	excluded     uint8 // a bit for each inode
	offer        uint8 // a bit for each number
	names        [numbers]uint8
	values       [numbers]value
}

// queue has its messages at the front, and zeros behind them.
type queue [8]message

func (q *queue) isEmpty() bool { return q[0].kind == 0 }

// push panics if the queue is too short for the bounds.
func (q *queue) push(m message) { q[slices.Index(q[:], message{})] = m }

func (q *queue) pop() message {
	m := q[0]
	copy(q[:], q[1:])
	q[len(q)-1] = message{}
	return m
}

// claim is a lock as a kernel or the servers see it. It is zero if the number is free.
type claim struct {
	name       uint8
	held, want mode
	try        bool
	former     bool // the request is that of an earlier daemon, so its result reaches no one
}

func (c claim) exists() bool { return c.held != none || c.want != none }

// file is what a daemon leaves to the next one.
type file struct {
	note   rangestate.Note
	isFull bool // the next note of the delegation fails
	has    [numbers]bool
}

type node struct {
	kernel    [numbers]claim
	unlocking [numbers]bool // the kernel waits for the reply to an unlock
	file      file
	daemon    daemon
	requests  queue
	replies   queue
	restarts  uint8
}

// world is one state. It has no pointers, so that it can be copied and hashed.
type world struct {
	nodes   [nodes]node
	servers servers
	// The stages of the failure of node 0. The survivor's kernel runs again after the release.
	failed, fenced, stopped, released bool
	// written: the name has had a lock ever since its newest write. inherited: requests that waited at the release count as such locks.
	written, inherited [maxNames]bool
}

// run is a world during a step.
type run struct {
	world
	*bounds
	broken string // the property that the step has violated
}

// write makes all copies of a value block outdated, and returns the new one.
func (r *run) write(name uint8) value {
	age := func(of uint8, v *value) {
		if of == name && *v == newest {
			*v = older
		}
	}
	age(name, &r.servers.values[name])
	for n := range r.nodes {
		o := &r.nodes[n]
		for i := range o.kernel {
			age(o.kernel[i].name, &o.daemon.values[i])
		}
		for i := range o.requests {
			age(o.requests[i].name, &o.requests[i].value)
			age(o.replies[i].name, &o.replies[i].value)
			for j, of := range o.replies[i].names {
				age(of, &o.replies[i].values[j])
			}
		}
	}
	r.written[name] = true
	return newest
}
