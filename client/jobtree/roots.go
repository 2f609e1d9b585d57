package jobtree

// MayBeStopped returns the commands of a session's jobs, and their other processes that were last seen stopped. They may have exited.
func (r *Registry) MayBeStopped(login string) (all []Process) {
	for _, e := range r.of(login) {
		e.mu.Lock()
		if !e.over && e.Root != (Process{}) {
			all = append(append(all, e.Root), e.stopped...)
		}
		e.mu.Unlock()
	}
	return all
}
