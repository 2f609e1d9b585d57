package state

import (
	"iter"
	"slices"

	"lock_gulmd/server/internal/state/lock"
)

// EarlyCallbacks returns the blocking callbacks that requests would cause if they were applied now, see the method of lock.Table, and
// whether no session would notice if all of them were applied a little later. That is so if each would wait for a holder that gets a
// callback, unlocks a lock in NL, or is one of lock.Releases that unblock no request. Groups without requests only confirm replies.
// before are those of the newest log entry, which may not be applied yet.
func (s *State) EarlyCallbacks(before, groups []Group) (events []lock.Event, haveTime bool) {
	releases := lock.NewReleases(s.locks)
	released := map[*Request]bool{}
	converting := map[lockOfSession]bool{} // those with a conversion that is no release
	for session, r := range requestsOf(groups) {
		if r.Op != OpConvert {
			continue
		}
		if releases.Add(session, r.Lock, r.Mode, r.Flags) {
			released[r] = true
		} else {
			converting[lockOfSession{session, r.Lock}] = true
		}
	}
	hasGivenWay := func(e lock.Event) bool { return releases.GivesWay(e.Session, e.Lock, e.Mode) }
	// Such a holder may give way only after the log has rejected its conversion as a deadlock.
	isConverting := func(e lock.Event) bool { return converting[lockOfSession{e.Session, e.Lock}] }
	callBack := func(session lock.Session, r *Request, name []byte) (hasTime bool) {
		holders := s.locks.EarlyCallbacks(session, r.Lock, r.Lockspace, name, r.Mode, r.Flags, nil)
		holders = slices.DeleteFunc(holders, hasGivenWay)
		events = append(events, holders...)
		waits := len(holders) > 0 && r.Flags&(lock.NoQueue|lock.Timeout) == 0
		return waits && !slices.ContainsFunc(holders, isConverting)
	}

	haveTime = true
	for session, r := range requestsOf(groups) {
		hasTime := false
		switch {
		case released[r]:
			hasTime = true
		case r.Op == OpLock && r.Name != nil:
			hasTime = callBack(session, r, r.Name)
		case r.Op == OpConvert:
			hasTime = callBack(session, r, nil)
		case r.Op == OpUnlock && r.Flags == 0 && haveTime:
			hasTime = s.locks.IsNull(session, r.Lock) || releases.GivesWay(session, r.Lock, lock.EX) ||
				becomesNull(before, uint64(session), r.Lock)
		}
		haveTime = haveTime && hasTime
	}
	return events, haveTime && !releases.Unblock()
}

type lockOfSession struct {
	session lock.Session
	id      lock.ID
}

// requestsOf yields the requests of groups in order, each with its session.
func requestsOf(groups []Group) iter.Seq2[lock.Session, *Request] {
	return func(yield func(lock.Session, *Request) bool) {
		for i := range groups {
			for j := range groups[i].Requests {
				if !yield(lock.Session(groups[i].Session), &groups[i].Requests[j]) {
					return
				}
			}
		}
	}
}

// becomesNull reports whether a request of the session converts the lock to NL.
func becomesNull(groups []Group, session uint64, id lock.ID) bool {
	for i := range groups {
		if groups[i].Session == session && slices.ContainsFunc(groups[i].Requests, func(r Request) bool {
			return r.Op == OpConvert && r.Lock == id && r.Mode == lock.NL
		}) {
			return true
		}
	}
	return false
}
