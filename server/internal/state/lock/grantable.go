package lock

import "cmp"

// candidate is a request that may be granted.
type candidate struct {
	slot  uint32 // its lock, 0 for one that does not exist yet
	mode  Mode   // wanted; after canGrant the mode to grant
	flags Flags
	// status is what the grant says more: AltMode, Demoted.
	status Status
	// isNew: it was just made and stands in no queue.
	isNew bool
}

// queuedCandidate returns a queued request as a candidate.
func (t *Table) queuedCandidate(slot uint32) candidate {
	l := t.locks.Get(slot)
	return candidate{slot: slot, mode: l.requested, flags: l.flags, status: l.status & Demoted}
}

// obstacle is what keeps a request from being granted.
type obstacle uint8

const (
	// noObstacle: it can be granted.
	noObstacle obstacle = iota
	// heldMode: other locks hold a mode that conflicts; see blocks.
	heldMode
	// earlierRequest: it is another request's turn; see before.
	earlierRequest
	// bypassLimit: it may bypass earlier requests, but they were bypassed too often.
	bypassLimit
	// frozen: the servers may have forgotten who holds the resource; see retained.Table.
	frozen
	// unreported: nothing else does, but the holders of a delegation may have locks there; see inodes.go.
	unreported
)

// canGrant says what keeps a candidate from being granted. If only an alternative mode is
// free, the candidate takes that.
func (t *Table) canGrant(resource uint32, c *candidate) obstacle {
	found := t.obstacleFor(resource, c, c.mode)
	if found == noObstacle || found == unreported || c.flags&(AltPR|AltCW) == 0 {
		return found
	}

	for _, alt := range alternatives {
		if c.flags&alt.flag == 0 || c.mode == alt.mode {
			continue
		}
		switch t.obstacleFor(resource, c, alt.mode) {
		case noObstacle:
			c.mode = alt.mode
			c.status |= AltMode
			return noObstacle
		case unreported:
			return unreported
		}
	}
	return found
}

// alternatives are the modes that a request may take instead, in the order in which they
// are tried.
var alternatives = [2]struct {
	flag Flags
	mode Mode
}{{AltPR, PR}, {AltCW, CW}}

// obstacleFor is the rule of the package comment for one mode.
func (t *Table) obstacleFor(resource uint32, c *candidate, mode Mode) obstacle {
	r := t.resources.Get(resource)
	found := t.knownObstacle(resource, r, c, mode)
	if found == noObstacle && r.role == RoleCovered && t.needsReports(c, mode) && !t.isShared(t.delegationOf(resource), mode) {
		return unreported
	}
	return found
}

// knownObstacle is obstacleFor without delegations.
func (t *Table) knownObstacle(resource uint32, r *resourceRecord, c *candidate, mode Mode) obstacle {
	if t.retained.Frozen {
		return frozen
	}
	if c.flags&Expedite != 0 {
		return noObstacle // NL conflicts with nothing and waits for no turn
	}
	if t.conflictsWithHolders(resource, r, c, mode) {
		return heldMode
	}
	if r.contention == 0 {
		return noObstacle
	}

	q := t.contentions.Get(r.contention)
	if c.flags&NoOrder != 0 && t.mayBypass(q) {
		return noObstacle
	}
	if t.isTurn(resource, q, c) {
		return noObstacle
	}
	if c.flags&(NoOrder|HeadQue) != 0 && !t.mayBypass(q) {
		return bypassLimit
	}
	return earlierRequest
}

// conflictsWithHolders reports whether other locks hold a mode that keeps a candidate from
// getting `mode`. The counted modes answer that for most resources; the locks are looked at
// where retained ones may be passed.
func (t *Table) conflictsWithHolders(resource uint32, r *resourceRecord, c *candidate, mode Mode) bool {
	own := NL
	if c.slot != 0 {
		own = t.locks.Get(c.slot).granted
	}
	if t.mayBeLost(r.lockspace, own, mode, c.flags) {
		return true
	}
	if r.strong&incompatible == 0 {
		free := r.heldSet(own)&conflicts[mode] == 0
		if free || c.flags&Recovery == 0 {
			return !free
		}
	}
	if !claimsMore(mode, own) {
		return false // also beside retained locks that it passed
	}
	return !t.eachHolderWith(resource, heldIn(conflicts[mode]), func(slot uint32, l *lockRecord) bool {
		return slot == c.slot || !t.blocks(l, mode, c.flags)
	})
}

// mayBeLost reports whether a request for a stronger mode than its own may conflict with a lock that the
// servers have lost, and that is being recovered or waits for an operator.
func (t *Table) mayBeLost(lockspace uint32, own, mode Mode, flags Flags) bool {
	return claimsMore(mode, own) && (t.retained.IsBarred(lockspace) || flags&Recovery == 0 && t.retained.HasLost(lockspace))
}

// blocks reports whether a holder keeps a request of another lock from being granted in a
// mode: theirs conflict, and the request may not pass a retained lock.
func (t *Table) blocks(holder *lockRecord, mode Mode, flags Flags) bool {
	return conflicts[mode].has(holder.granted) && !(flags&Recovery != 0 && t.passable(holder))
}

// eachHolder calls yield for the locks that hold a resource, converting ones included,
// until it returns false. It returns false then, too.
func (t *Table) eachHolder(r *resourceRecord, yield func(uint32, *lockRecord) bool) bool {
	heads := t.queueHeads(r)
	for _, head := range heads[:QueueWaiting] {
		for slot := head; slot != 0; {
			t.step()
			l := t.locks.Get(slot)
			if !yield(slot, l) {
				return false
			}
			slot = l.next
		}
	}
	return true
}

// isTurn reports whether no queued request is granted before a candidate that obeys the
// order.
func (t *Table) isTurn(resource uint32, q *contentionRecord, c *candidate) bool {
	convertHead, waitHead := q.convertHead, q.waitHead
	if t.recoveryFirst(resource, c.flags) {
		convertHead, waitHead = t.firstRecovery(convertHead), t.firstRecovery(waitHead)
	}
	if !c.isNew {
		return c.slot == cmp.Or(convertHead, waitHead)
	}

	toHead := c.flags&HeadQue != 0 && t.mayBypass(q)
	if c.slot != 0 {
		// A conversion is granted in place, before queued ones, unless it asks not to be.
		return c.flags&QueCvt == 0 || convertHead == 0 || toHead
	}
	return convertHead == 0 && (waitHead == 0 || toHead)
}

// before returns the queued request whose turn is right before that of another one, 0 if
// that is next. Conversions come before waiting requests. With recoveryOnly only requests
// with Recovery count.
func (t *Table) before(slot uint32, recoveryOnly bool) uint32 {
	for {
		l := t.locks.Get(slot)
		slot = l.prev
		if slot == 0 && l.queue == QueueWaiting {
			slot = t.contentions.Get(t.resources.Get(l.resource).contention).convertTail
		}
		if slot == 0 || !recoveryOnly || t.locks.Get(slot).flags&Recovery != 0 {
			return slot
		}
	}
}

// mayBypass reports whether requests whose flags ask for it may still be granted before
// earlier ones.
func (t *Table) mayBypass(q *contentionRecord) bool { return q.bypasses < t.maxBypass() }

func (t *Table) maxBypass() uint32 {
	if t.limits.Bypass > 0 {
		return uint32(t.limits.Bypass)
	}
	return DefaultBypass
}
