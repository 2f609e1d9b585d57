package central

import (
	"cmp"
	"slices"
)

// The kernel begins with a lookup for a resource that it does not know, and sends no cancel before that has a reply. If a recovery finds
// such a cancel, it ends the lock and keeps the resource without a manager; the next request for it panics the kernel. So a lookup that
// gets no result before a recovery gets the manager's number, after which the kernel ends the lock or sends a plain request.
//
// A lookup that was lost with a killed process cannot be answered: only debugfs has its number, and a reply to a guessed number would
// end another lock's wait.

// refer answers a lookup with the manager's number.
func (l *link) refer(space, lock uint32) {
	l.send(space, aboutLock, &message{kind: lookupReply, sent: lock, manager: Number})
}

// dropLookups ends the lookups that have no reply, and reports whether there were any. The kernel requests them again, at the latest
// after its recovery.
func (s *Space) dropLookups() bool {
	open := s.openLookups()
	for _, k := range open {
		s.link.refer(s.id, k.number)
		if k.next = nil; k.looksUp() {
			k.tasks[0].answer = 0
			s.stopWaiting(k)
			s.add(k, task{kind: unlock})
		}
	}
	return len(open) > 0
}

// openLookups returns the locks for whose numbers the kernel awaits the reply to a lookup.
func (s *Space) openLookups() (open []*kernelLock) {
	for _, k := range s.byNumber {
		if k.looksUp() || k.next != nil && k.next.kind == lookup {
			open = append(open, k)
		}
	}
	slices.SortFunc(open, func(a, b *kernelLock) int { return cmp.Compare(a.number, b.number) })
	return open
}

// looksUp reports whether the kernel waits for the reply to a lookup.
func (k *kernelLock) looksUp() bool {
	return k.newest.kind == lookup && len(k.tasks) == 1 && k.tasks[0].answer == requestReply
}

// dropLookups is for the end of the process.
func (m *Master) dropLookups() {
	for _, s := range m.allSpaces() {
		s.mu.Lock()
		s.dropLookups()
		s.mu.Unlock()
	}
}
