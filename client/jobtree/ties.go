package jobtree

// Ties reports whether a process keeps the locks of a session until it exits. One that only has a living ancestor in a job does
// not: it may yet become a daemon. It is false if a call fails.
func (r *Registry) Ties(login string, p Process) (tied bool) {
	for _, e := range r.of(login) {
		if e.OfParent { // the parent can release the lock while its children run
			continue
		}
		var q *marked
		if r.with(e, func() { q = e.query() }); q != nil {
			q.searchLineage(p)
		}
		r.with(e, func() {
			m, _ := e.survey(q)
			s, member := m[p.PID]
			var missed gaps
			tied = tied || member && s.Process == p && e.isTied(s, &missed) && missed.err == nil
		})
	}
	return tied
}

// searchLineage answers a query as far as one process is concerned: only it and its ancestors can make it a member.
func (q *marked) searchLineage(p Process) {
	seen := map[int]bool{} // parents that were read at different times could form a cycle
	for s, err := p.stat(); err == nil && s.Started >= q.since && !seen[s.PID]; s, err = readStat(s.parent) {
		seen[s.PID] = true
		ids, _ := s.marks()
		q.note(s, ids)
	}
}
