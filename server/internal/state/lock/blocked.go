package lock

import (
	"cmp"
	"math"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// blocksRequest reports whether a holder keeps a queued request of another lock from being
// granted in a mode.
func (t *Table) blocksRequest(holder, l *lockRecord, mode Mode) bool {
	return claimsMore(mode, l.granted) && t.blocks(holder, mode, l.flags)
}

// eachEarlier calls yield for the queued requests that must be granted before another one,
// the nearest first, until it returns false. It ends with one that waits for all before it
// itself.
func (t *Table) eachEarlier(slot uint32, yield func(uint32) bool) {
	l := t.locks.Get(slot)
	q := t.contentions.Get(t.resources.Get(l.resource).contention)
	recoveryOnly := t.recoveryFirst(l.resource, l.flags)
	if l.flags&Expedite != 0 {
		return
	}
	if l.flags&NoOrder != 0 {
		// Once it may bypass no more requests, it is its turn after the first has gone.
		first := q.first()
		if recoveryOnly {
			first = cmp.Or(t.firstRecovery(q.convertHead), t.firstRecovery(q.waitHead))
		}
		if !t.mayBypass(q) && first != slot {
			yield(first)
		}
		return
	}

	for at := t.before(slot, recoveryOnly); at != 0; at = t.before(at, recoveryOnly) {
		if !yield(at) {
			return
		}
		earlier := t.locks.Get(at)
		ownQueue := !recoveryOnly && t.recoveryFirst(earlier.resource, earlier.flags)
		if earlier.flags&NoOrder == 0 && !ownQueue {
			return
		}
	}
}

// holdersInWay has the holders of one resource that block requests, by mode and without or with Recovery. Each list is made once, for all waiters.
type holdersInWay [modes][2]holderList

type holderList struct {
	slots []uint32
	uses  int // 0 until slots is made
}

// of returns the holders that block a queued request. A conversion may be among them itself.
func (h *holdersInWay) of(t *Table, l *lockRecord) holderList {
	if !claimsMore(l.requested, l.granted) {
		return holderList{}
	}
	list := &h[l.requested][min(l.flags&Recovery, 1)]
	if list.uses++; list.uses == 1 {
		t.eachHolder(t.resources.Get(l.resource), func(by uint32, holder *lockRecord) bool {
			if t.blocksRequest(holder, l, l.requested) {
				list.slots = append(list.slots, by)
			}
			return true
		})
	}
	return *list
}

// eachBlocker calls yield for what keeps a queued request from being granted in the mode that
// it asks for: the given ones of holdersInWay, delegations, then the request before it unless that is a holder in its way.
func (t *Table) eachBlocker(slot uint32, holders []uint32, yield func(by uint32, behind bool)) {
	l := t.locks.Get(slot)
	for _, by := range holders {
		if by != slot {
			yield(by, false)
		}
	}
	t.eachDelegation(t.contentions.Get(t.resources.Get(l.resource).contention), func(by uint32, _ *lockRecord) bool {
		yield(by, false)
		return true
	})
	t.eachEarlier(slot, func(by uint32) bool {
		if earlier := t.locks.Get(by); earlier.queue == QueueWaiting || !t.blocksRequest(earlier, l, l.requested) {
			yield(by, true)
		}
		return false
	})
}

// Claim is a lock or a byte range that is held, or a request for one.
type Claim struct {
	Session Session
	// ID is the lock's or the request's, 0 for a byte range that is held.
	ID ID
	// Owner is the session's number for the process or thread, 0 if it gave none.
	Owner uint64
	Queue Queue
	// Granted is held, NL while waiting; Requested is wanted, the same if it is granted.
	Granted, Requested Mode
	// Entry is the number of the retained entry that a retained lock belongs to, else 0.
	Entry uint32
	// Since is the log index at which it began to wait, 0 if it is granted.
	Since uint64
	// Stamp is when it came into its queue, the master's unix milliseconds.
	Stamp int64
	// NoVictim is true for a request that is never the victim of a deadlock.
	NoVictim bool
	// Range is the byte range that is held or wanted, nil for a lock. Flock: it is a lock of
	// flock on a whole file.
	Range *byterange.Span
	Flock bool
}

// Wait is one request that waits for one lock or request.
type Wait struct {
	Lockspace uint32
	Name      []byte // of the resource, or of the file with byte ranges
	Waiter    Claim
	By        Claim
	// Behind: it waits for By's turn, and not for a mode that By holds.
	Behind bool
}

func (t *Table) claimOf(l *lockRecord) Claim {
	c := Claim{
		Session: l.session, ID: l.id, Owner: t.waitOf(l).owner, Queue: l.queue, Granted: l.granted, Requested: l.requested,
		Entry: l.entry, Stamp: l.stamp, NoVictim: l.flags&NoDlckWt != 0,
	}
	if l.queue != QueueGranted {
		c.Since = t.waitsSince(l)
	}
	return c
}

// waitsSince returns the log index at which the wait of a queued lock began, or, without a
// waitRecord, the last at which its session had to be told something.
func (t *Table) waitsSince(l *lockRecord) uint64 { return cmp.Or(t.waitOf(l).since, l.changed) }

// View is one resource with the waits on it.
type View struct {
	ResourceState
	// Waits are the queued requests with what blocks them, in the order of the queues. Their
	// names are empty.
	Waits []Wait
}

// WalkWaits is Walk with the waits, at most so many for each request. contended leaves out the resources
// without queued requests, and takes no time for them.
func (t *Table) WalkWaits(most int, contended bool, yield func(*View) bool) {
	var v View
	visit := func(slot uint32) bool { return yield(t.viewOf(slot, most, &v)) }
	if contended {
		for at := uint32(1); at < t.contentions.End(); at++ {
			if first := t.contentions.Get(at).first(); first != 0 && !visit(t.locks.Get(first).resource) {
				return
			}
		}
		return
	}
	for slot := uint32(1); slot < t.resources.End(); slot++ {
		if t.resources.Get(slot).lockspace != 0 && !visit(slot) {
			return
		}
	}
}

// viewOf fills in a view, whose slices it reuses.
func (t *Table) viewOf(resource uint32, most int, v *View) *View {
	t.resourceState(resource, &v.ResourceState)
	t.addDelegations(resource, &v.ResourceState)
	v.Waits = t.waitsOn(resource, most, v.Waits[:0])
	return v
}

// waitsOn appends the waits on one resource, at most so many for each request.
func (t *Table) waitsOn(resource uint32, most int, waits []Wait) []Wait {
	at := t.resources.Get(resource).contention
	if at == 0 {
		return waits
	}
	q := t.contentions.Get(at)
	var inWay holdersInWay
	for _, head := range [2]uint32{q.convertHead, q.waitHead} {
		for slot := head; slot != 0; slot = t.locks.Get(slot).next {
			l := t.locks.Get(slot)
			holders := inWay.of(t, l).slots
			if len(holders)-1 > most { // one may be the request itself
				holders = holders[:most+1]
			}
			listed := 0
			t.eachBlocker(slot, holders, func(by uint32, behind bool) {
				if listed++; listed > most {
					return
				}
				waits = append(waits, Wait{Waiter: t.claimOf(t.locks.Get(slot)), By: t.claimOf(t.locks.Get(by)), Behind: behind})
			})
		}
	}
	return waits
}

// WalkBlockers calls yield for each queued request, also for a byte range, and each lock, range
// or earlier request that keeps it from being granted: by its session, and the number of its
// retained entry or 0. A request that waits without such a reason is left out.
func (t *Table) WalkBlockers(yield func(waiter, by Session, entry uint32)) {
	t.walkBlockers(func(Session) bool { return true }, math.MaxInt, yield)
}

// WalkInWay is WalkBlockers for those who ask only what is in the way of the sessions for which counts is true. It yields each
// blocker at least once, but not for every waiter.
func (t *Table) WalkInWay(counts func(Session) bool, yield func(by Session, entry uint32)) {
	const alike = 2 // the first waiter may be in the way of the second
	t.walkBlockers(counts, alike, func(_, by Session, entry uint32) { yield(by, entry) })
}

// walkBlockers yields holders for only so many waiters that request the same.
func (t *Table) walkBlockers(counts func(Session) bool, alike int, yield func(waiter, by Session, entry uint32)) {
	for at := uint32(1); at < t.contentions.End(); at++ {
		q := t.contentions.Get(at)
		var inWay holdersInWay
		for _, head := range [2]uint32{q.convertHead, q.waitHead} {
			for slot := head; slot != 0; slot = t.locks.Get(slot).next {
				l := t.locks.Get(slot)
				if !counts(l.session) {
					continue
				}
				holders := inWay.of(t, l)
				if holders.uses > alike {
					holders.slots = nil
				}
				t.eachBlocker(slot, holders.slots, func(by uint32, _ bool) { yield(l.session, t.locks.Get(by).session, t.locks.Get(by).entry) })
			}
		}
	}

	type wanted struct {
		lockspace uint32
		name      string
		flock     bool
		byterange.Span
	}
	seen := map[wanted][]byterange.Owner{}
	for w := range t.ranges.Waits() {
		r, f := t.ranges.Request(w), t.ranges.FileOf(w)
		key := wanted{f.Lockspace, string(f.Name), f.Flock, r.Span}
		owners := seen[key]
		if len(owners) >= alike || !counts(Session(r.Owner.Session)) {
			continue
		}
		if len(owners) == 0 || owners[0] != r.Owner {
			seen[key] = append(owners, r.Owner)
		}
		for by := range t.ranges.Blockers(w) {
			yield(Session(r.Owner.Session), Session(by.Owner.Session), by.Owner.Entry)
		}
	}
}

// QueryRequest asks who holds a resource.
type QueryRequest struct {
	Lockspace uint32
	Name      []byte // 1 to MaxName bytes; not kept
	Mode      Mode
	// ID and Owner leave out the session's own lock of that ID, and its locks of that owner,
	// if they are not 0.
	ID    ID
	Owner uint64
}

// Holder is a lock that another one would wait for.
type Holder struct {
	// Session has the lock, or had it when it was retained.
	Session  Session
	ID       ID
	Owner    uint64
	Mode     Mode
	Retained bool
}

// Fields lists the fields for snapshots.
func (h *Holder) Fields(c *record.Coder) {
	record.Uint(c, 1, &h.Session)
	record.Uint(c, 2, &h.ID)
	record.Uint(c, 3, &h.Owner)
	record.Uint(c, 4, &h.Mode)
	record.Bool(c, 5, &h.Retained)
}

// Query returns which other locks on a resource are held in a mode that conflicts with the
// given one, in the order in which they were granted: Granted without a token if there are
// none; Refused with TryFailed and Holders otherwise, MaxConflicts at most; or Refused with
// Invalid, NoSession or NoLockspace. Queued requests do not count.
func (t *Table) Query(s Session, req QueryRequest) Reply {
	switch {
	case t.session(s) == nil:
		return refuse(reason.NoSession)
	case req.Mode >= modes || checkName(req.Name, MaxName) != reason.None:
		return refuse(reason.Invalid)
	case !t.joined(req.Lockspace, s):
		return refuse(reason.NoLockspace)
	}
	resource := t.findResource(req.Lockspace, req.Name)
	if resource == 0 {
		return Reply{Outcome: Granted, Mode: req.Mode}
	}

	reply := Reply{Outcome: Refused, Reason: reason.TryFailed}
	t.eachHolderWith(resource, heldIn(conflicts[req.Mode]), func(_ uint32, l *lockRecord) bool {
		owner := t.waitOf(l).owner
		own := l.session == s && l.entry == 0 && (l.id == req.ID || owner != 0 && owner == req.Owner)
		if own || !conflicts[req.Mode].has(l.granted) {
			return true
		}
		if len(reply.Holders) == MaxConflicts {
			reply.More = true
			return false
		}
		left := l.entry != 0 && t.retained.Get(l.entry).HoldUntil == 0 // clients take a retained lock for that of a failed node
		reply.Holders = append(reply.Holders, Holder{l.session, l.id, owner, l.granted, left})
		return true
	})
	if len(reply.Holders) == 0 {
		return Reply{Outcome: Granted, Mode: req.Mode}
	}
	return reply
}
