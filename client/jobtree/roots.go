package jobtree

// Commands returns the commands of a session's jobs. They may have exited.
func (r *Registry) Commands(login string) (all []Process) {
	for _, e := range r.of(login) {
		e.mu.Lock()
		if !e.over && e.Root != (Process{}) {
			all = append(all, e.Root)
		}
		e.mu.Unlock()
	}
	return all
}
