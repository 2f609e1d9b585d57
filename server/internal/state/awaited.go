package state

import (
	"slices"

	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

// AwaitedSessions returns the sessions that must act before one for which counts is true can continue: they must release a lock,
// replay a journal or confirm the phase of a view. Unlike WaitedFor, it has only those that are certain to be in the way.
func (s *State) AwaitedSessions(counts func(session uint64) bool) map[uint64]bool {
	awaited, needsReplay := map[uint64]bool{}, map[uint32]bool{}
	s.locks.WalkInWay(func(waiter lock.Session) bool { return counts(uint64(waiter)) }, func(by lock.Session, entry uint32) {
		if e := s.retained.Get(entry); e == nil {
			awaited[uint64(by)] = true
		} else if e.Until&retained.Journal != 0 {
			needsReplay[e.Lockspace] = true
		}
	})

	for _, p := range s.journals.Spaces() {
		mountWaits := slices.ContainsFunc(p.Mounts, func(m journal.Mount) bool { return m.State == journal.Waiting && counts(m.Session) })
		if !mountWaits && !needsReplay[p.Lockspace] {
			continue
		}
		for _, m := range p.Mounts {
			if m.State == journal.First || slices.ContainsFunc(p.Journals, func(j journal.Journal) bool { return j.Replayer == m.Session }) {
				awaited[m.Session] = true
			}
		}
	}

	for _, v := range s.views.All() {
		if v.Phase == view.Ready || !slices.ContainsFunc(v.Members, func(m view.Member) bool { return counts(m.Session) }) {
			continue
		}
		for _, m := range v.Members {
			if m.Awaited() {
				awaited[m.Session] = true
			}
		}
	}
	return awaited
}
