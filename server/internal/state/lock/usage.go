package lock

import (
	"cmp"
	"maps"
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// Usage says who has how much of a limit, for the status.
type Usage struct {
	// Holders has the largest user of each node that has any of it, the largest first. A user who is refused precedes others of the node.
	Holders []UserUsage
	// Leftovers is how much belongs to no session, if a request for more of that is refused because of it; else 0.
	Leftovers int
	// Lockspace has these Leftovers, if they are kept values.
	Lockspace string
}

// UserUsage is what a user of a node has of a limit.
type UserUsage struct {
	Node string
	User
	Has int
	// Session is the user's largest one; of equal ones the newest. It has SessionHas. For sessions, that counts those with its process name.
	Session    Session
	SessionHas int
	// Refused: that session gets no more. It is set only from UserLevel on.
	Refused bool
}

// LockUsage describes Limits.Locks. Like the other three it looks at every session, and is not for a clone.
func (t *Table) LockUsage() Usage {
	r, used := lockReserve(t.limits.Locks), t.records()
	u := t.usage(recordsOf, func(o *session) bool { return r.refuses(t.lockDemand(o, 0, used), used) })
	u.Leftovers = t.refusedLeftovers(r, t.leftoverLocks(), t.shareOf(used), used)
	return u
}

// ResourceUsage describes Limits.Resources. Users are measured by their locks.
func (t *Table) ResourceUsage() Usage {
	r, used := lockReserve(t.limits.Resources), t.liveResources()
	u := t.usage(recordsOf, func(o *session) bool { return r.refuses(t.lockDemand(o, 0, used), used) })
	u.Leftovers = t.refusedLeftovers(r, t.leftoverLocks(), t.shareOf(used), used)
	for i := range t.spaces {
		sp := &t.spaces[i]
		if n := t.refusedLeftovers(r, sp.resources, t.shareOf(used), used); sp.KeepValues && n > u.Leftovers {
			u.Leftovers, u.Lockspace = n, sp.Name
		}
	}
	return u
}

func recordsOf(o *session) (ofSession, ofUser int) { return o.records, o.account.records }

// SpaceUsage describes Limits.Lockspaces. share is as in JoinRequest.
func (t *Table) SpaceUsage(share uint64) Usage {
	r, used, hasSpare := quarterReserve(t.limits.Lockspaces), len(t.spaces), t.spareSpace() != nil
	u := t.usage(func(o *session) (int, int) { return o.spaces, len(o.account.spaces) }, func(o *session) bool {
		return !hasSpare && r.refuses(t.spaceDemand(o, false, share), used)
	})
	if !hasSpare {
		u.Leftovers = t.refusedLeftovers(r, t.leftoverSpaces(), int(share), used)
	}
	return u
}

// SessionUsage describes the limit of RoomForSession.
func (t *Table) SessionUsage(limit uint64, nodes *member.Registry) Usage {
	return t.usage(func(o *session) (int, int) {
		if kind := o.account.Kind; kind == UserServer || kind == UserDaemon && o.account.sessions == 1 {
			return 0, 0
		}
		return o.account.processes[o.process], o.account.sessions
	}, func(o *session) bool {
		return t.RoomForSession(o.id.Node, o.account.User, o.process, limit, nodes) != reason.None
	})
}

// refusedLeftovers returns n if so many leftovers get a request refused that would pass without them, and else 0.
func (t *Table) refusedLeftovers(r reserve, n, share, used int) int {
	d := demand{kind: UserOrdinary, share: share}
	if t.level < UserLevel || !r.refuses(d.withLeftovers(n), used) || r.refuses(d, used) && n < share {
		return 0
	}
	return n
}

func (t *Table) usage(has func(*session) (ofSession, ofUser int), isRefused func(*session) bool) Usage {
	var users []UserUsage
	places := map[*account]int{}
	for i := range t.sessions {
		o := &t.sessions[i]
		ofSession, ofUser := has(o)
		if ofSession == 0 {
			continue
		}
		at, known := places[o.account]
		if !known {
			at, places[o.account] = len(users), len(users)
			users = append(users, UserUsage{Node: o.id.Node, User: o.account.User, Has: ofUser})
		}
		if u := &users[at]; ofSession >= u.SessionHas {
			u.Session, u.SessionHas = o.number, ofSession
		}
	}

	largest := map[string]UserUsage{}
	for _, u := range users {
		u.Refused = t.level >= UserLevel && isRefused(t.session(u.Session))
		if other := largest[u.Node]; u.Refused && !other.Refused || u.Refused == other.Refused && u.Has > other.Has {
			largest[u.Node] = u
		}
	}
	var all Usage
	for _, node := range slices.Sorted(maps.Keys(largest)) {
		all.Holders = append(all.Holders, largest[node])
	}
	slices.SortStableFunc(all.Holders, func(a, b UserUsage) int { return cmp.Compare(b.Has, a.Has) })
	return all
}
