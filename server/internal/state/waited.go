package state

import (
	"slices"

	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

// WaitedFor returns, by name, the nodes for which a request waits: a lock, byte range or
// earlier request of the node is in its way, or a journal that the node has mounted or must
// replay. The members of a view count as waiting for each other: their locks may be where no
// server sees them. Only requests of sessions for which counts is true matter. One that is held
// back for any other reason, with nothing in its way, waits for no node.
func (s *State) WaitedFor(counts func(session uint64) bool) []string {
	var nodes []string
	add := func(node string) {
		if i, found := slices.BinarySearch(nodes, node); !found {
			nodes = slices.Insert(nodes, i, node)
		}
	}

	seen := map[[2]uint64]bool{}
	s.locks.WalkInWay(func(waiter lock.Session) bool { return counts(uint64(waiter)) }, func(by lock.Session, entry uint32) {
		key := [2]uint64{uint64(by), uint64(entry)}
		if seen[key] {
			return
		}
		seen[key] = true
		e := s.retained.Get(entry)
		if e == nil {
			x, _ := s.members.Session(uint64(by))
			add(x.Node)
			return
		}
		if e.Until == retained.Hold { // it ends by itself, whatever happens to the node
			return
		}
		add(e.Node)
		if e.Until&retained.Journal != 0 {
			s.eachJournalUser(e.Lockspace, add)
		}
	})

	for _, m := range s.journals.Mounts(func(m *journal.Mount) bool { return m.State == journal.Waiting && counts(m.Session) }) {
		s.eachJournalUser(m.Lockspace, add)
	}
	for _, v := range s.views.All() {
		back := s.joinedNodes(v.Lockspace, counts)
		waits := func(m view.Member) bool { return counts(m.Session) || slices.Contains(back, m.Node) }
		if !slices.ContainsFunc(v.Members, waits) {
			continue
		}
		for _, m := range v.Members {
			if !waits(m) {
				add(m.Node)
			}
		}
	}
	return nodes
}

// joinedNodes returns the nodes of the sessions in a lockspace for which counts is true. One that has booted again cannot enter
// a view while its earlier incarnation is a member, and waits for the other members, too.
func (s *State) joinedNodes(lockspace uint32, counts func(session uint64) bool) []string {
	var nodes []string
	for sp := range s.locks.Spaces(0) {
		if sp.Number != lockspace {
			continue
		}
		for _, session := range sp.Members {
			if x, _ := s.members.Session(uint64(session)); counts(uint64(session)) {
				nodes = append(nodes, x.Node)
			}
		}
	}
	return nodes
}

// eachJournalUser calls yield for the nodes that have mounted a lockspace or left something
// there. Any of them may keep a journal from being replayed.
func (s *State) eachJournalUser(lockspace uint32, yield func(node string)) {
	for _, m := range s.journals.Mounts(func(m *journal.Mount) bool { return m.State != journal.Waiting }) {
		if m.Lockspace == lockspace {
			yield(m.Node)
		}
	}
	for i := range s.retained.All() {
		if e := &s.retained.All()[i]; e.Lockspace == lockspace && e.Until != retained.Hold {
			yield(e.Node)
		}
	}
}
