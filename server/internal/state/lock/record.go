package lock

import (
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/slab"
)

// Queue is where a lock stands on its resource. The numbers stand in snapshots.
type Queue uint8

// The queues, as in gulm.v1.Queue.
const (
	QueueGranted Queue = iota
	QueueConverting
	QueueWaiting
)

// lockRecord is one lock, or one request for a lock. Links are slots.
type lockRecord struct {
	id      ID
	session Session // that has the lock, or had it when the lock was retained
	token   uint64  // of the newest grant, 0 while waiting
	order   uint64  // grows in the order in which locks came to their sessions
	changed uint64  // log index of the last change that the session must know
	stamp   int64   // when it entered its queue, by the master's clock; display only

	resource   uint32
	next, prev uint32 // in its queue
	after      uint32 // next in the list of its session or retained entry
	before     uint32
	flags      Flags  // of the newest request, and keptFlags of the first; Orphan if it was taken over
	entry      uint32 // number of the retained entry that it belongs to, 0 for a session's
	wait       uint32 // slot of its waitRecord, 0 for most locks

	granted   Mode // held; NL while waiting
	requested Mode // wanted; equals granted in the granted queue
	queue     Queue
	blocking  modeSet       // modes for which a blocking callback of this grant was sent
	status    Status        // of the newest grant, without ValNotValid; Demoted while it waits
	denied    reason.Reason // why the newest conversion is over without a grant
	reusable  bool          // it is retained, and its session may use the ID again
}

// Hash is for the index of locks. Where a session may use the ID of a retained lock again, the
// entry is part of it: any number of locks with the same hash would make the index slow.
func (l *lockRecord) Hash() uint32 {
	if l.reusable {
		return lockHash(l.session, l.id, l.entry)
	}
	return lockHash(l.session, l.id, 0)
}

func lockHash(s Session, id ID, entry uint32) uint32 {
	return uint32(slab.Mix64((uint64(s)+uint64(entry)<<40)*0x9e3779b97f4a7c15 + uint64(id)))
}

// resourceRecord is one resource; it exists as long as a lock refers to it.
type resourceRecord struct {
	lockspace  uint32    // 0 for a record that is not in use
	hash       uint32    // of lockspace and name
	head, tail uint32    // granted queue
	contention uint32    // slot of its contentionRecord, 0 while no request is queued
	value      uint32    // slot of the value block; 0 or lostValue while there is none
	place      uint32    // in its slice of Table.inodes, if it is in one
	shared     [3]uint32 // how many locks are held in CR, CW and PR
	strong     modeSet   // PW and EX, which only one lock can hold; see incompatible
	role       Role
	crowded    bool  // it is in Table.crowds
	locks      uint8 // in all queues; 0 if it is crowded
	name       slab.Name
}

// Hash is for the index of resources.
func (r *resourceRecord) Hash() uint32 { return r.hash }

// contentionRecord is what a resource has only while requests are queued.
type contentionRecord struct {
	convertHead, convertTail uint32
	waitHead, waitTail       uint32
	wanted                   [modes]uint32 // queued requests by requested mode
	convertTo, convertFrom   [modes]uint32 // conversions by requested mode, and by the mode that they hold
	notified                 modeSet       // modes for which all holders have been asked to give way
	recovery                 uint32        // queued requests with Recovery
	unordered                uint32        // queued requests with NoOrder
	tries                    uint32        // queued requests with NoQueue
	bypasses                 uint32        // requests granted before earlier ones, since one of those was granted
	delegation               uint32        // resource of the delegations that cover this one, 0 for none
}

// first returns the slot of the queued request whose turn is next.
func (c *contentionRecord) first() uint32 {
	if c.convertHead != 0 {
		return c.convertHead
	}
	return c.waitHead
}

// countedModes returns the modes of which there is at least one.
func countedModes(by *[modes]uint32) modeSet {
	var s modeSet
	for m := range by {
		if by[m] > 0 {
			s |= 1 << m
		}
	}
	return s
}

// incompatible is in `strong` of a resource that has holders of incompatible modes: a
// request with Recovery was granted beside retained locks. It is no mode's bit.
const incompatible modeSet = 1 << 7

// heldSet returns the modes in which the resource is held, without one lock that holds
// `own`. NL claims nothing and is left out.
func (r *resourceRecord) heldSet(own Mode) modeSet {
	s := r.strong
	for m := CR; m <= PR; m++ {
		n := r.shared[m-CR]
		if m == own {
			n--
		}
		if n > 0 {
			s |= 1 << m
		}
	}
	if own >= PW {
		s &^= 1 << own
	}
	return s
}

// countIn counts a lock that holds m in, countOut counts it out.
func (r *resourceRecord) countIn(m Mode) {
	switch {
	case m == NL:
	case m <= PR:
		r.shared[m-CR]++
	default:
		r.strong |= 1 << m
	}
}

func (r *resourceRecord) countOut(m Mode) {
	switch {
	case m == NL:
	case m <= PR:
		r.shared[m-CR]--
	default:
		r.strong &^= 1 << m
	}
}

// countAny is countIn for a mode that may be incompatible with what is held.
func (r *resourceRecord) countAny(m Mode) {
	if r.heldSet(NL)&conflicts[m] != 0 {
		r.strong |= incompatible
	}
	r.countIn(m)
}

// lockList is the locks of one session, or of one retained entry, in their order.
type lockList struct {
	head, tail uint32
	count      int
}

// session is what the table knows of one session.
type session struct {
	number Session
	id     member.NodeID
	locks  lockList
	// bySpace counts them, in no order. No count is 0.
	bySpace []spaceLocks
	// node is nil in a clone.
	node *nodeRecord
	// account is nil in a clone.
	account *account
	process string
	// records counts its locks, ranges, and requests that wait or are unacknowledged; spaces the lockspaces that it has joined.
	records, spaces int
	// ranges is the part of records that is ranges and requests that wait for one. overdraft is at most that; see overdraft.go.
	ranges, overdraft int
	leaver            leaver
	// entriesBefore is Table.lastSwept when it was opened.
	entriesBefore uint32
	// successor takes over the locks if it is not empty; see SetSuccessor.
	successor string
	// over: it makes no more requests, so the IDs of its locks are never used again.
	over bool
	// unacknowledged are requests that ended without the session knowing yet.
	unacknowledged slab.Ordered[ID, endedRequest]
}

// keptLocks are the locks of a retained entry.
type keptLocks struct {
	entry uint32
	locks lockList
}

// endedRequest is a waiting request that was denied, or one for a range that was granted,
// and whose session has not acknowledged that yet.
type endedRequest struct {
	id      ID
	why     reason.Reason // None if it was granted
	mode    Mode          // of the grant
	token   uint64        // of the grant
	changed uint64        // log index of the end
}

// OrderedKey is the request's ID.
func (e endedRequest) OrderedKey() ID { return e.id }

// event tells the session how the request ended.
func (e *endedRequest) event(s Session) Event {
	if e.why == reason.None {
		return Event{Session: s, Lock: e.id, Kind: EventGranted, Mode: e.mode, Token: e.token}
	}
	return Event{Session: s, Lock: e.id, Kind: EventDenied, Reason: e.why}
}
