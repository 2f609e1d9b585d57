package lock

import (
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// From UserLevel on, the reserve of a limit is used in steps. The less a requester holds, the further it may go, so each way to leak stops
// at a step that leaves something for those who do not leak that way.

// UserLevel is the level from which the reserves are divided among users and sessions, not among nodes.
const UserLevel = 6

// How many steps of a reserve a requester must leave free.
const (
	leftByModestUser   = 6
	leftBySmallSession = 5 // a user may have any number of them
	leftByRootSession  = 4
	leftByModestDaemon = 2 // a kernel takes all that it can get for its cache
	leftBySmallUser    = 1 // there may be any number of them, but only one root and one daemon on each node
)

// reserve is the last part of a limit.
type reserve struct {
	// limit is 0 for none. size is at least leftByModestUser times step.
	limit, size, step int
}

// lockReserve is for Limits.Locks and Limits.Resources.
func lockReserve(limit uint64) reserve {
	size := int(limit / reservePart)
	return reserve{int(limit), size, size / 8}
}

// quarterReserve is for sessions and lockspaces.
func quarterReserve(limit uint64) reserve {
	return reserve{int(limit), int(limit / 4), int((limit + 32) / 64)}
}

// little is the amount below which a session or a user is small.
func (r reserve) little() int { return max(2, r.step/16) }

func (r reserve) isReached(used int) bool { return r.limit > 0 && used >= r.limit-r.size }

// demand describes who asks for a part of a reserve.
type demand struct {
	kind UserKind
	// session and user are how much they have, and share is the amount below which a user is modest.
	session, user, share int
}

// withLeftovers is for a request for something that outlives its session. What is left over of that kind has no user any more, so it counts
// for all who would add to it. Root's sessions are spared, since another user's leak must not stop them.
func (d demand) withLeftovers(n int) demand {
	d.user += n
	if d.kind != UserRoot {
		d.session += n
	}
	return d
}

// room returns how much more a requester may take, which may be negative.
func (r reserve) room(d demand, used int) int { return r.limit - used - r.leftBy(d) }

// refuses reports whether a requester gets no more.
func (r reserve) refuses(d demand, used int) bool { return r.limit > 0 && r.room(d, used) <= 0 }

// leftBy returns how much of the limit a requester must leave free.
func (r reserve) leftBy(d demand) int {
	isSmall, isModest, isSmallSession := d.user < r.little(), d.user < d.share, d.session < r.little()
	switch {
	case isSmall && (d.kind == UserRoot || d.kind == UserDaemon):
		return 0
	case isSmall:
		return leftBySmallUser * r.step
	case isModest && d.kind == UserDaemon:
		return leftByModestDaemon * r.step
	case isSmallSession && d.kind == UserRoot:
		return leftByRootSession * r.step
	case isSmallSession, isModest && d.kind == UserRoot:
		return leftBySmallSession * r.step
	case isModest:
		return leftByModestUser * r.step
	}
	return r.size
}

// demandOf returns the demand of a session for Limits.Locks or Limits.Resources, of which so much is used.
func (t *Table) demandOf(o *session, used int) demand {
	d := demand{kind: o.account.Kind, session: o.records, user: o.account.records, share: t.shareOf(used)}
	return d.withLeftovers(t.left[o.leaver])
}

// leftoverLocks is how many locks are retained.
func (t *Table) leftoverLocks() int { return max(0, t.locks.Used()-t.releasing-t.accounts.locks) }

// lockDemand is demandOf for a new lock with these flags.
func (t *Table) lockDemand(o *session, flags Flags, used int) demand {
	if flags&Persistent != 0 || o.successor != "" {
		return t.demandOf(o, used).withLeftovers(max(0, t.leftoverLocks()-t.left[o.leaver]))
	}
	return t.demandOf(o, used)
}

// resourceDemand is lockDemand for a new resource in a lockspace.
func (t *Table) resourceDemand(o *session, flags Flags, sp *space) demand {
	d := t.lockDemand(o, flags, t.liveResources())
	if sp.KeepValues {
		d = d.withLeftovers(max(0, sp.resources-o.account.records))
		// The values of other lockspaces count only for the user: a new lockspace for each run must not open the last steps.
		d.user = max(d.user, t.liveResources()-t.admitted-t.accounts.locks)
	}
	return d
}

// rejectsPersistence returns the limit that refuses an upgrade with Persistent, as it would a new lock with that flag. Otherwise an
// application could add to the orphans of others. No other conversion is refused: its orphan counts for its user (leftovers.go).
func (t *Table) rejectsPersistence(l *lockRecord, req *ConvertRequest) reason.Reason {
	if req.Flags&^l.flags&Persistent == 0 || t.level < UserLevel || !claimsMore(req.Mode, l.granted) || t.leftoverLocks() == 0 {
		return reason.None
	}
	o := t.session(l.session)
	rejects := func(used int, limit uint64) bool { // the lock itself is counted already
		return t.rejects(o, req.Flags, used-1, limit, func() demand { return t.lockDemand(o, req.Flags, used-1) })
	}
	switch {
	case rejects(t.records(), t.limits.Locks):
		return reason.MaxLocks
	case rejects(t.liveResources(), t.limits.Resources):
		return reason.MaxResources
	}
	return reason.None
}

// keepRangeReserve limits a change of a session's ranges to its part of Limits.Locks. A split is how an owner gives up a part of a range,
// and it takes no refusal, so that counts as the request of a small session.
func (t *Table) keepRangeReserve(o *session, at *byterange.Step, onlySplits func() bool) {
	r, used := lockReserve(t.limits.Locks), t.records()
	if !r.isReached(used) {
		return
	}
	if t.level < UserLevel {
		if t.keepsReserve(o, used, t.limits.Locks) && !onlySplits() {
			at.Room = 0
		}
		return
	}
	d := t.demandOf(o, used)
	if onlySplits() {
		d.session = 0
		if d.kind == UserDaemon { // it acts for all processes of its node
			d.share = d.user + 1
		}
	}
	at.Room = max(0, r.room(d, used))
}

// leftoverSpaces is how many lockspaces have no member.
func (t *Table) leftoverSpaces() int { return len(t.spaces) - t.accounts.spaces }

// spaceDemand returns the demand of a session for a new lockspace.
func (t *Table) spaceDemand(o *session, keepValues bool, share uint64) demand {
	d := demand{kind: o.account.Kind, session: o.spaces, user: len(o.account.spaces), share: int(share)}
	if d.kind == UserDaemon { // only root mounts, and all nodes may have all file systems
		d.share = d.user + 1
	}
	if keepValues || o.successor != "" {
		return d.withLeftovers(t.leftoverSpaces())
	}
	return d
}

// exceedsShare reports whether the rest of Limits.Lockspaces is kept from a session. A lockspace that displaces another takes nothing.
func (t *Table) exceedsShare(s Session, req *JoinRequest) bool {
	if t.level < UserLevel {
		return t.ownSpaces(s) >= req.Share
	}
	return quarterReserve(t.limits.Lockspaces).refuses(t.spaceDemand(t.session(s), req.KeepValues, req.Share), len(t.spaces)) && t.spareSpace() == nil
}

// CountedSessions returns how many sessions count for their limit. From UserLevel on, one of each node's daemon does not.
func (t *Table) CountedSessions() int {
	if t.level < UserLevel {
		return len(t.sessions)
	}
	return len(t.sessions) - t.accounts.daemons
}

// RoomForSession returns why a user of a node may not have another session under the rules of UserLevel: MaxSessions or NodeShare.
// A limit of 0 is none. The user's processes of one name take the place that a session has for the other limits.
func (t *Table) RoomForSession(node string, u User, process string, limit uint64, nodes *member.Registry) reason.Reason {
	r, used := quarterReserve(limit), t.CountedSessions()
	has, ofProcess := 0, 0
	if a := t.accounts.byUser[accountKey{node, u}]; a != nil {
		has, ofProcess = a.sessions, a.processes[process]
	}
	switch {
	case !r.isReached(used), u.Kind == UserServer, u.Kind == UserDaemon && has == 0:
		return reason.None
	case overLimit(used, limit):
		return reason.MaxSessions
	}

	d := demand{kind: u.Kind, session: ofProcess, user: has, share: int(nodes.Share(limit))}
	if u.Kind == UserDaemon { // a node has only one, and perhaps the session of its predecessor
		d.share = 0
	}
	if r.refuses(d, used) {
		return reason.NodeShare
	}
	return reason.None
}
