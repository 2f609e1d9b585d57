package lock

import (
	"slices"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/slab"
)

// Table holds all lockspaces with their resources and locks. Use New. It is not safe for
// concurrent use.
type Table struct {
	limits   Limits
	retained *retained.Table

	locks       slab.Arena[lockRecord]
	resources   slab.Arena[resourceRecord]
	contentions slab.Arena[contentionRecord]
	values      slab.Arena[valueRecord]
	waits       slab.Arena[waitRecord]
	names       slab.Names

	// A clone has no indexes.
	lockIndex      slab.Index
	resourceIndex  slab.Index
	nodes          map[string]*nodeRecord // those with sessions
	nodesWithLocks int
	accounts       accounts
	left           leftovers
	// inodes has all resources that can be delegated, in no order, and delegations the resources with RoleDelegation.
	inodes      map[inodeRange][]inodeResource
	delegations map[inodeRange]uint32
	// crowds are by resource. places has, by slot, where a lock of a crowd is in its queueIndex.
	crowds map[uint32]*crowd
	places []uint32

	crowdSize uint8 // the constant, except in tests
	steps     *int  // if a test sets it, it counts the locks that walks over a queue look at

	admissions []admission // by slot
	admitted   int         // sum of what they reserve

	overdraft int      // of all sessions
	debtors   []debtor // empty except within changeRanges

	spaces   []space     // by number
	sessions []session   // by number
	kept     []keptLocks // by entry

	// drained and lastSwept are for mayBeEmpty. They decide nothing: a restored table looks at all entries once.
	drained   []uint32
	lastSwept uint32

	lastSpace uint32
	lastToken uint64
	lastOrder uint64

	valuesLost uint64 // as in Counters
	dropped    string // as in Counters
	level      uint32 // see SetLevel

	releasing       int // locks of retained entries that wait for nothing; see ReleaseRetained
	releasingRanges int // the same for byte ranges; 0 below stepsLevel
	converting      int
	waiting         int
	slotWaits       int       // the part of waiting that is for further slots of jobs
	recovering      int       // queued requests with Recovery
	unacknowledged  int       // ended requests of all sessions
	watched         slab.List // waitRecords of queued requests, oldest first

	ranges    *byterange.Table
	rangeStep byterange.Step // see changeRanges

	now      moment
	events   []Event
	waitEnds []WaitEnd

	sampled sampled // empty without the build tag invariants
}

// moment is when the requests at hand happen.
type moment struct {
	index uint64
	stamp int64
}

// New returns an empty table. The locks of sessions that are gone belong to the retained
// entries, whose conditions say when they are released.
func New(limits Limits, entries *retained.Table) *Table {
	return &Table{
		limits: limits, retained: entries, ranges: &byterange.Table{}, inodes: map[inodeRange][]inodeResource{}, delegations: map[inodeRange]uint32{},
		crowds: map[uint32]*crowd{}, crowdSize: crowdSize, left: leftovers{},
	}
}

// SetLimits replaces the limits. What exists beyond a lowered limit stays.
func (t *Table) SetLimits(limits Limits) { t.limits = limits }

// SetLevel says which level the cluster has during the following calls; without it the rules are
// those of level 1.
func (t *Table) SetLevel(level uint32) { t.level = level }

// Begin says where in the log the following calls stand: at index, which only
// grows, and stamped with the master's clock in unix milliseconds (for display).
func (t *Table) Begin(index uint64, stamp int64) { t.now = moment{index, stamp} }

// TakeEvents returns what happened since it was last called, in order; the
// caller owns the slice.
func (t *Table) TakeEvents() []Event {
	events := t.events
	t.events = nil
	return events
}

// PendingEvents returns how many events TakeEvents would return.
func (t *Table) PendingEvents() int { return len(t.events) }

// WaitEnd is the end of the wait of a queued request.
type WaitEnd struct {
	// Time is for how long it waited, milliseconds by the masters' clocks.
	Time    int64
	Granted bool
}

// endWait notes the end of a wait that began at a time.
func (t *Table) endWait(queued int64, granted bool) {
	t.waitEnds = append(t.waitEnds, WaitEnd{max(0, t.now.stamp-queued), granted})
}

// TakeWaitEnds returns which waits have ended since it was last called; the caller owns the slice. Those
// that their sessions have ended are left out.
func (t *Table) TakeWaitEnds() []WaitEnd {
	ends := t.waitEnds
	t.waitEnds = nil
	return ends
}

// Counts are totals for status displays.
type Counts struct {
	Locks, Converting, Waiting, Resources, Lockspaces int
	Ranges                                            byterange.Counts
}

// Counts returns the totals.
func (t *Table) Counts() Counts {
	return Counts{t.locks.Used(), t.converting, t.waiting, t.resources.Used(), len(t.spaces), t.ranges.Counts()}
}

// records is how many locks, ranges and requests there are, for Limits.Locks. What is about to be released
// does not count, nor do overdrafts. Admitted reports do.
func (t *Table) records() int {
	ranges := t.ranges.Counts()
	return t.locks.Used() - t.releasing + t.unacknowledged + ranges.Ranges - t.releasingRanges + ranges.Waiting + t.admitted - t.overdraft
}

// Clone returns a copy for reading only: walk, count, view. It costs time in
// proportion to the number of pages, sessions and lockspaces, not locks. Clone
// and original may be used at the same time by two goroutines.
func (t *Table) Clone(entries *retained.Table) *Table {
	c := &Table{
		limits:   t.limits,
		retained: entries,

		locks:       t.locks.Clone(),
		resources:   t.resources.Clone(),
		contentions: t.contentions.Clone(),
		values:      t.values.Clone(),
		waits:       t.waits.Clone(),
		names:       t.names.Clone(),

		admissions: slices.Clone(t.admissions),
		admitted:   t.admitted,
		overdraft:  t.overdraft,

		spaces:   slices.Clone(t.spaces),
		sessions: slices.Clone(t.sessions),
		kept:     slices.Clone(t.kept),

		lastSpace: t.lastSpace,
		lastToken: t.lastToken,
		lastOrder: t.lastOrder,

		valuesLost: t.valuesLost,
		dropped:    t.dropped,
		level:      t.level,

		releasing:       t.releasing,
		releasingRanges: t.releasingRanges,
		converting:      t.converting,
		waiting:         t.waiting,
		slotWaits:       t.slotWaits,
		recovering:      t.recovering,
		unacknowledged:  t.unacknowledged,
		watched:         t.watched,

		ranges: t.ranges.Clone(),
		now:    t.now,
	}
	for i := range c.sessions {
		c.sessions[i].unacknowledged = c.sessions[i].unacknowledged.Clone()
		c.sessions[i].account = nil
		c.sessions[i].node, c.sessions[i].bySpace = nil, slices.Clone(c.sessions[i].bySpace)
	}
	for i := range c.spaces {
		c.spaces[i].Members = slices.Clone(c.spaces[i].Members)
		c.spaces[i].LostNames = slices.Clone(c.spaces[i].LostNames)
	}
	return c
}

// Open is OpenAs for an application that has logged in by itself.
func (t *Table) Open(s Session, id member.NodeID) {
	t.OpenAs(s, id, User{}, "")
}

// OpenAs makes a session of an incarnation of a node known. Opening it twice changes
// nothing.
func (t *Table) OpenAs(s Session, id member.NodeID, u User, process string) {
	if i, ok := t.findSession(s); !ok {
		t.sessions = slices.Insert(t.sessions, i, session{
			number: s, id: id, node: t.enterNode(id.Node, s), account: t.accounts.open(accountKey{id.Node, u}, process), process: process,
			leaver: leaverOf(id.Node, u, process), entriesBefore: t.lastSwept,
		})
	}
}

// SetSuccessor makes a session leave all its locks to its node when it ends. The next session of the
// node with the same successor takes each of them over when it requests it. With "" it leaves none, but
// those that it was about to take over stay with the node.
func (t *Table) SetSuccessor(s Session, successor string) {
	o := t.session(s)
	if o == nil {
		return
	}
	if successor == "" && t.converting > 0 { // without a walk over the session's locks
		if invariants { // only here: a table that is being restored gets its successors before its lockspaces
			defer t.mustHold()
		}
		touched := t.endLocks(o, func(l *lockRecord) fate {
			if l.isTakenOver() {
				return retain
			}
			return kept
		}, func(lockspace uint32) uint32 { return t.addOrphans(o, lockspace) })
		t.grantTouched(touched)
	}
	o.successor = successor
}

// findSession is a binary search by hand: each request comes here several times, and the
// library's search copies a record at every step.
func (t *Table) findSession(s Session) (int, bool) {
	low, high := 0, len(t.sessions)
	for low < high {
		if mid := (low + high) / 2; t.sessions[mid].number < s {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low, low < len(t.sessions) && t.sessions[low].number == s
}

// session returns the record of a session, nil if it was never opened. It is valid until
// a session is opened or closed.
func (t *Table) session(s Session) *session {
	if i, ok := t.findSession(s); ok {
		return &t.sessions[i]
	}
	return nil
}

// Held returns how many locks, in all queues, and byte ranges a session has, and whether it is
// open.
func (t *Table) Held(s Session) (locks, ranges int, open bool) {
	o := t.session(s)
	if o == nil {
		return 0, 0, false
	}
	return o.locks.count, t.ranges.Held(uint64(s)), true
}

// findLock returns the slot of a session's lock, 0 if it has none of that ID.
func (t *Table) findLock(s Session, id ID) uint32 {
	hash := lockHash(s, id, 0)
	for slot, i := t.lockIndex.Next(hash, hash); slot != 0; slot, i = t.lockIndex.Next(hash, i) {
		if l := t.locks.Get(slot); l.id == id && l.session == s && l.entry == 0 {
			return slot
		}
	}
	return 0
}

// inUse reports whether a session uses a number: for a lock, for a waiting request for a
// range, or for a request that ended and is not acknowledged.
func (t *Table) inUse(o *session, id ID) bool {
	return t.findLock(o.number, id) != 0 || o.unacknowledged.Has(id) || t.ranges.Find(uint64(o.number), uint64(id)) != 0
}

// newLock makes a lock of a session on a resource, in no queue yet.
func (t *Table) newLock(o *session, id ID, resource uint32) (uint32, *lockRecord) {
	slot, l := t.locks.Alloc()
	l.resource = resource
	l.session = o.number
	l.id = id
	t.ownLock(o, slot, l)
	return slot, l
}

// ownLock makes a lock that is in no list the newest one of its session.
func (t *Table) ownLock(o *session, slot uint32, l *lockRecord) {
	t.lastOrder++
	l.order = t.lastOrder
	t.appendLock(&o.locks, slot, l)
	t.countLock(o, t.resources.Get(l.resource).lockspace, 1)
	slab.Insert(&t.lockIndex, &t.locks, slot)
}

func (t *Table) appendLock(list *lockList, slot uint32, l *lockRecord) {
	l.before = list.tail
	l.after = 0
	if list.tail == 0 {
		list.head = slot
	} else {
		t.locks.Mut(list.tail).after = slot
	}
	list.tail = slot
	list.count++
}

// disownLock takes a lock out of the list and the index by which it is found.
func (t *Table) disownLock(slot uint32) {
	slab.Remove(&t.lockIndex, &t.locks, slot)
	t.unlistLock(slot)
}

// unlistLock takes a lock out of the list of its session or retained entry.
func (t *Table) unlistLock(slot uint32) {
	l := *t.locks.Get(slot)
	var list *lockList
	if l.entry != 0 {
		list = t.keptBy(l.entry)
		t.left.add(t.retained.Get(l.entry), -1)
		if list.count == 1 {
			t.drained = append(t.drained, l.entry)
		}
	} else {
		o := t.session(l.session)
		list = &o.locks
		t.countLock(o, t.resources.Get(l.resource).lockspace, -1)
	}
	if l.before == 0 {
		list.head = l.after
	} else {
		t.locks.Mut(l.before).after = l.after
	}
	if l.after == 0 {
		list.tail = l.before
	} else {
		t.locks.Mut(l.after).before = l.before
	}
	list.count--
}

// removeLock removes a lock altogether, without granting what that allows.
func (t *Table) removeLock(slot uint32) {
	l := t.locks.Get(slot)
	resource := l.resource
	if l.queue != QueueWaiting {
		t.releaseMode(slot)
	}
	t.dequeue(slot)
	t.disownLock(slot)
	t.dropWait(slot)
	t.setAdmission(admission{slot: slot})
	t.locks.Release(slot)
	t.dropContention(resource)
}

// endRequest notes that a queued request is over, until its session acknowledges it.
func (t *Table) endRequest(s Session, e endedRequest) {
	o := t.session(s)
	o.unacknowledged.Add(e)
	o.count(1)
	t.unacknowledged++
}

// acknowledge forgets the end of a request, which its session knows now.
func (t *Table) acknowledge(s Session, id ID) Reply {
	if o := t.session(s); o != nil && o.unacknowledged.Remove(id) {
		o.count(-1)
		t.unacknowledged--
		return Reply{Outcome: Unlocked}
	}
	return refuse(reason.NotHeld)
}
