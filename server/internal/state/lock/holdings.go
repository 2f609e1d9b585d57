package lock

import (
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/retained"
)

// Holding is a granted lock, for queries.
type Holding struct {
	Session   Session
	Lockspace uint32
	// Name belongs to the table.
	Name  []byte
	Token uint64
	// Entry is nil unless the lock is retained.
	Entry *retained.Entry
}

func (t *Table) holding(l *lockRecord) Holding {
	r := t.resources.Get(l.resource)
	return Holding{Session: l.session, Lockspace: r.lockspace, Name: t.nameOf(r), Token: l.token, Entry: t.retained.Get(l.entry)}
}

// HoldingsOf returns the granted locks on a resource.
func (t *Table) HoldingsOf(lockspace uint32, name []byte) (all []Holding) {
	if resource := t.findResource(lockspace, name); resource != 0 {
		t.eachHolder(t.resources.Get(resource), func(_ uint32, l *lockRecord) bool {
			all = append(all, t.holding(l))
			return true
		})
	}
	return all
}

// FirstToken returns the token of the first granted lock among so many of a session's earliest locks and requests, 0 if there is none.
func (t *Table) FirstToken(s Session, among int) uint64 {
	o := t.session(s)
	if o == nil {
		return 0
	}
	for slot := o.locks.head; slot != 0 && among > 0; among-- {
		l := t.locks.Get(slot)
		if l.queue != QueueWaiting {
			return l.token
		}
		slot = l.after
	}
	return 0
}

// IsElected reports whether the earliest lock of a session was requested in an election.
func (t *Table) IsElected(s Session) bool {
	o := t.session(s)
	return o != nil && o.locks.head != 0 && t.waitOf(t.locks.Get(o.locks.head)).owner == names.StandbyOwner
}

// Awaited returns, for each session for which counts is true, one of its locks or byte ranges that blocks the next request in a queue.
// That of a range has the name of the file, and no token. It looks only at resources and files with waiting requests.
func (t *Table) Awaited(counts func(Session) bool) map[Session]Holding {
	found := map[Session]Holding{}
	for w := range t.ranges.Waits() {
		for by := range t.ranges.Blockers(w) {
			if s := Session(by.Owner.Session); by.ID == 0 && by.Owner.Entry == 0 && counts(s) {
				file := t.ranges.FileOf(w)
				found[s] = Holding{Session: s, Lockspace: file.Lockspace, Name: file.Name}
			}
		}
	}
	for at := uint32(1); at < t.contentions.End(); at++ {
		first := t.contentions.Get(at).first()
		if first == 0 {
			continue
		}
		l := t.locks.Get(first)
		t.eachHolder(t.resources.Get(l.resource), func(_ uint32, holder *lockRecord) bool {
			if holder.entry == 0 && holder.session != l.session && counts(holder.session) && t.blocksRequest(holder, l, l.requested) {
				found[holder.session] = t.holding(holder)
			}
			return true
		})
	}
	return found
}
