package jobtree

import "time"

// Condemned is a running job that is about to be killed.
type Condemned struct {
	ID string
	// UID is that of its owner.
	UID int
	// Logins and Deadline are those of Registry.Add.
	Logins   []string
	Deadline time.Duration
	// Keepers has at least one process. The command is the first, if it is alive.
	Keepers []Process
	// Unexamined: calls fail, so Keepers is a guess, and a signal may have to wait.
	Unexamined bool
}

// Condemn returns the jobs of a session that match and have a known keeper, unless they have been killed. It sends no signal, and
// does not search. It returns each job only once, also to the next process with this directory.
func (r *Registry) Condemn(login string, match func(id string, deadline time.Duration) bool) (jobs []Condemned) {
	for _, e := range r.of(login) {
		if !match(e.ID, e.Deadline) {
			continue
		}
		e.mu.Lock()
		if !e.over && !e.Condemned && !e.Killed {
			if keepers, failed := e.rootFirst(); len(keepers) > 0 {
				e.Condemned = true
				jobs = append(jobs, Condemned{ID: e.ID, UID: e.UID, Logins: e.Logins, Deadline: e.Deadline, Keepers: keepers, Unexamined: failed != nil})
			}
		}
		e.mu.Unlock()
	}
	return jobs
}

// rootFirst returns the keepers. While calls fail, any known member may be one.
func (j *Job) rootFirst() (keepers []Process, failed error) {
	if j.Root.Alive() {
		keepers = append(keepers, j.Root)
	}
	_, named, failed := j.examine(nil)
	if failed != nil {
		keepers = append(keepers, j.Known...)
		if len(keepers) == 0 && j.Cgroup != "" { // the command stands for what it may have left there
			return []Process{j.Root}, failed
		}
		return keepers, failed
	}
	for _, k := range named {
		if k.Process != j.Root {
			keepers = append(keepers, k.Process)
		}
	}
	return keepers, nil
}
