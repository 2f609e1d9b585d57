package jobtree

// Ties reports whether a process keeps the locks of a session until it exits. One that only has a living ancestor in a job does
// not: it may yet become a daemon.
func (r *Registry) Ties(login string, p Process) (tied bool) {
	for _, e := range r.of(login) {
		r.with(e, func() {
			m, _ := e.survey(true)
			s, member := m[p.PID]
			tied = tied || member && s.Process == p && e.isTied(s)
		})
	}
	return tied
}
