package jobtree

import (
	"errors"
	"os"
	"slices"
)

// AdoptParent makes the owner's parent the command of the job. The children that the parent has already are not members, except the
// owner. The error says why that process must not be killed on the owner's behalf.
func (j *Job) AdoptParent() error {
	owner, ownerAlive := j.Owner.stat()
	parent, found := readStat(owner.parent)
	switch {
	case !ownerAlive, !found, parent.exited:
		return errors.New("the parent process has exited")
	case !mayKill(j.UID, parent.PID):
		return errors.New("the parent process belongs to another user")
	case parent.PID == 1, !areNeighbours(owner.PID, parent.PID):
		// An orphan's parent is a service manager or a container's runtime, which has not asked for a lock.
		return errors.New("the parent process is init, or is in another cgroup or PID namespace")
	}
	j.OfParent = true
	j.noteStrangers(parent.PID)
	j.Strangers = slices.DeleteFunc(j.Strangers, func(p Process) bool { return p == j.Owner })
	j.setRoot(parent)
	return nil
}

// areNeighbours reports whether a process shares its cgroups and its PID namespace with its parent.
func areNeighbours(child, parent int) bool {
	cgroups := func(pid int) string {
		text, _ := os.ReadFile(procPath(pid, "cgroup")) // a kernel may have none
		return string(text)
	}
	depth := func(pid int) int { return len(field(procPath(pid, "status"), "NSpid")) }
	return cgroups(child) == cgroups(parent) && depth(child) == depth(parent)
}

// HasParent reports whether a session has a job of AdoptParent.
func (r *Registry) HasParent(login string) bool {
	return slices.ContainsFunc(r.of(login), func(e *entry) bool { return e.OfParent })
}

// ReleaseParent forgets the jobs of AdoptParent in a session that logs out, so that the parent continues without the lock. A job
// whose kill has begun stays: the parent may have died of SIGTERM, and left children at work.
func (r *Registry) ReleaseParent(login string) {
	for _, e := range r.of(login) {
		e.mu.Lock()
		if e.OfParent && !e.Condemned {
			e.over = true
			r.remove(e)
		}
		e.mu.Unlock()
	}
}
