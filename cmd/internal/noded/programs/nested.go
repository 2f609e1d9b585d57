package programs

import (
	"slices"

	"lock_gulmd/client/jobtree"
)

// RunsInJob reports whether a caller works under a lock already, or its parent does, as with the second coprocess of a script.
func (p *Programs) RunsInJob(c Caller) bool {
	if slices.ContainsFunc(p.List(), func(r *Record) bool { u := p.lockedUnit(r); return u != "" && u.Has(c.PID) }) {
		return true
	}
	processes := []jobtree.Process{c.InJob()}
	if parent, err := jobtree.ParentOf(c.InJob(), c.UID); err == nil {
		processes = append(processes, parent)
	}
	return slices.ContainsFunc(processes, func(process jobtree.Process) bool {
		logins, _ := p.jobs.Enclosing(process, true) // after an error it is like any other job
		p.mu.Lock()
		defer p.mu.Unlock()
		return slices.ContainsFunc(logins, func(login string) bool {
			r := p.byID[login]
			return r != nil && (r.Request.ID == "" || r.Grant.Token != 0) && !r.due.Load()
		})
	})
}
