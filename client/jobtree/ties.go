package jobtree

import "cmp"

// Ties reports whether a process keeps the locks of a session until it exits. One that only has a living ancestor in a job does
// not: it may yet become a daemon.
func (r *Registry) Ties(login string, p Process) (tied bool, failed error) {
	for _, e := range r.of(login) {
		if e.OfParent { // the parent can release the lock while its children run
			continue
		}
		var q *marked
		if r.with(e, func() { q = e.query() }); q != nil {
			failed = cmp.Or(failed, q.searchLineage(p))
		}
		r.with(e, func() {
			m, missed := e.survey(q)
			s, member := m[p.PID]
			tied = tied || member && s.Process == p && e.isTied(s, &missed)
			failed = cmp.Or(failed, missed.err)
		})
	}
	return tied && failed == nil, failed
}

// searchLineage answers a query as far as one process is concerned: only it and its ancestors can make it a member.
func (q *marked) searchLineage(p Process) error {
	seen := map[int]bool{} // parents that were read at different times could form a cycle
	s, err := p.stat()
	for ; err == nil && s.Started >= q.since && !seen[s.PID]; s, err = readStat(s.parent) {
		seen[s.PID] = true
		ids, _ := s.marks() // without them it is found as a descendant, while its parent lives
		q.note(s, ids)
	}
	var missed gaps
	missed.note(err)
	return missed.err
}
