package lock

import (
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// An expired node is granted nothing: it would never learn of the grant, and others would wait for its lease or its fence.
// So all its requests end before anything is granted. One that is withdrawn may have been in the way of another.

// expiredLevel is the level from which that holds for the byte ranges of a failed node with several sessions.
const expiredLevel = 5

// DenyWaiting denies all queued requests of some incarnations with reason.NodeExpired. Their sessions keep what they hold, and may ask again.
func (t *Table) DenyWaiting(ids ...member.NodeID) {
	if invariants {
		defer t.mustHold()
	}
	for _, r := range t.cancelRangesOf(ids...) {
		s, ended := Session(r.Owner.Session), endedRequest{id: ID(r.ID), why: reason.NodeExpired, changed: t.now.index}
		t.endWait(r.Stamp, false)
		t.endRequest(s, ended)
		t.events = append(t.events, ended.event(s))
	}

	var touched []uint32
	for _, s := range t.sessionsOfAll(ids) {
		for slot := t.session(Session(s)).locks.head; slot != 0; {
			l := t.locks.Get(slot)
			next := l.after
			if l.queue != QueueGranted {
				touched = append(touched, l.resource)
				t.denyLock(slot, &Denial{Session: l.session, ID: l.id, Reason: reason.NodeExpired})
			}
			slot = next
		}
	}
	t.grantTouched(touched)
}

// cancelRangesOf withdraws the requests of some incarnations for byte ranges, and returns them.
func (t *Table) cancelRangesOf(ids ...member.NodeID) (requests []byterange.WaitState) {
	t.changeRanges(func(at *byterange.Step) { requests = t.ranges.CancelSessions(at, t.sessionsOfAll(ids)) })
	return requests
}

func (t *Table) sessionsOfAll(ids []member.NodeID) (sessions []uint64) {
	for _, id := range ids {
		for _, s := range t.sessionsOf(id.Node) {
			if t.session(s).id == id {
				sessions = append(sessions, uint64(s))
			}
		}
	}
	return sessions
}
