package lock

import (
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// RoomForHold returns why a session may not end with Hold: MaxSessions, NodeShare or MaxLocks. limit is for the entries of all holds, 0 for
// none. Below UserLevel it refuses nothing.
func (t *Table) RoomForHold(s Session, limit uint64, nodes *member.Registry) reason.Reason {
	o := t.session(s)
	if o == nil || t.level < UserLevel {
		return reason.None
	}
	if o.overdraft > 0 { // retained ranges all count
		return reason.MaxLocks
	}

	// The session gets an entry in each lockspace in which it has something. The last of them is judged.
	added := 0
	for sp := range t.Spaces(s) {
		added += min(1, t.HeldIn(s, sp.Number))
	}
	used, has := added-1, added-1
	for _, e := range t.retained.All() {
		if e.Until != retained.Hold {
			continue
		}
		used++
		if (leaver{e.Node, e.User}) == o.leaver {
			has++
		}
	}
	d := demand{kind: o.account.Kind, session: has, user: has, share: int(nodes.Share(limit))}
	switch {
	case added == 0:
		return reason.None
	case overLimit(used, limit):
		return reason.MaxSessions
	case quarterReserve(limit).refuses(d, used):
		return reason.NodeShare
	}
	return reason.None
}

// Hold retains what a finished job holds until the given clock of the state. Close follows.
func (t *Table) Hold(s Session, until int64) {
	if invariants {
		defer t.mustHold()
	}
	o := t.session(s)
	if o == nil {
		return
	}
	entry := retained.Entry{JID: retained.NoJournal, Until: retained.Hold, HoldUntil: until, User: t.userOfEntries(o)}
	touched, _ := t.retainSession(o, func(*SpaceState) retained.Entry { return entry }, func(uint32, []byte) bool { return true })
	t.grantTouched(touched)
	t.forgetEmptyEntries()
}

// Holders calls yield for each granted lock of a resource. entry is nil unless the lock is retained.
func (t *Table) Holders(lockspace uint32, name []byte, yield func(s Session, entry *retained.Entry)) {
	if resource := t.findResource(lockspace, name); resource != 0 {
		t.eachHolder(t.resources.Get(resource), func(_ uint32, l *lockRecord) bool {
			yield(l.session, t.retained.Get(l.entry))
			return true
		})
	}
}
