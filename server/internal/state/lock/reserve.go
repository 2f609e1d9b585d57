package lock

// From level 2 on, no node can take the whole table: a file system keeps locks for all its cached inodes, and would stop the other
// nodes with one backup. The last part of Limits.Locks and of Limits.Resources is a reserve for the nodes that hold less than their share.
// The share is what is in use, divided by the number of nodes that hold locks plus one, since the next node may hold none yet.
// demand.go has the rules from UserLevel on.

const (
	// reservePart: the reserve is this fraction of a limit.
	reservePart = 32
	// recoveryRoom is how far requests with Recovery may at least exceed a limit from level 2 on.
	recoveryRoom = 1 << 16
)

// inReserve reports whether only the reserve of a limit is left, or less.
func inReserve(used int, limit uint64) bool { return overLimit(used, limit-limit/reservePart) }

// liveResources is how many resources count for Limits.Resources.
func (t *Table) liveResources() int { return max(t.resources.Used()-t.releasing, 0) + t.admitted }

// rejects reports whether a request of a session is refused because so much of a limit is used.
func (t *Table) rejects(o *session, flags Flags, used int, limit uint64, demandOf func() demand) bool {
	if flags&Recovery != 0 && t.level >= 2 && limit > 0 {
		return overLimit(used, limit+max(limit, recoveryRoom))
	}
	if t.level >= UserLevel {
		return inReserve(used, limit) && lockReserve(limit).refuses(demandOf(), used)
	}
	return overLimit(used, limit) || t.keepsReserve(o, used, limit)
}

// rejectsLock is rejects for Limits.Locks.
func (t *Table) rejectsLock(o *session, flags Flags) bool {
	if t.level < 2 {
		return overLimit(t.records(), t.limits.locksFor(flags))
	}
	return t.rejects(o, flags, t.records(), t.limits.Locks, func() demand { return t.lockDemand(o, flags, t.records()) })
}

// rejectsResource is rejects for Limits.Resources.
func (t *Table) rejectsResource(o *session, flags Flags, lockspace uint32) bool {
	return t.rejects(o, flags, t.liveResources(), t.limits.Resources, func() demand { return t.resourceDemand(o, flags, t.space(lockspace)) })
}

// keepsReserve reports whether the rest of a limit is kept from the node of a session, below UserLevel.
func (t *Table) keepsReserve(o *session, used int, limit uint64) bool {
	if t.level < 2 || !inReserve(used, limit) {
		return false
	}
	return t.heldByNode(o.id.Node) >= t.share()
}

// share returns how many locks and ranges a node must have to be kept from the reserve, at least 1.
func (t *Table) share() int { return t.shareOf(t.records()) }

func (t *Table) shareOf(used int) int { return max(1, used/max(2, t.nodesWithLocks+1)) }

// heldByNode counts the locks and ranges of a node that has sessions.
func (t *Table) heldByNode(node string) int {
	n := t.nodes[node]
	held := n.locks
	if t.ranges.Counts().Ranges > 0 {
		for _, s := range n.sessions {
			held += t.ranges.Held(uint64(s))
		}
	}
	return held
}

// Pressure says how close a table is to its limits.
type Pressure struct {
	// Locks and Resources: only the reserve of that limit is left, or less.
	Locks, Resources bool
	// Recalls: the holder of a delegation waits for room to report its locks.
	Recalls bool
	// Share is the number of locks and ranges from which on a node counts as a large holder. At least one node has that many,
	// unless most are retained.
	Share int
}

// Pressure returns how close the table is to its limits. Not for a clone.
func (t *Table) Pressure() Pressure {
	p := Pressure{Locks: inReserve(t.records(), t.limits.Locks), Resources: inReserve(t.liveResources(), t.limits.Resources), Share: t.share()}
	p.Recalls = t.recallsWait()
	return p
}
