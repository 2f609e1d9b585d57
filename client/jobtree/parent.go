package jobtree

import (
	"cmp"
	"errors"
	"slices"
)

// AdoptParent makes the owner's parent the command of the job. The children that the parent has already are not members, except the
// owner. The error says why that process must not be killed on the owner's behalf.
func (j *Job) AdoptParent() error {
	owner, ownerErr := j.Owner.stat()
	parent, parentErr := readStat(owner.parent)
	if err := cmp.Or(ownerErr, parentErr); errors.Is(err, errGone) || parent.exited {
		return errors.New("the parent process has exited")
	} else if err != nil {
		return err
	}
	isOwn, userErr := mayKill(j.UID, parent.PID)
	isNear, placeErr := areNeighbours(owner.PID, parent.PID)
	switch err := cmp.Or(userErr, placeErr); {
	case err != nil:
		return err
	case !isOwn:
		return errors.New("the parent process belongs to another user")
	case parent.PID == 1, !isNear:
		// An orphan's parent is a service manager or a container's runtime, which has not asked for a lock.
		return errors.New("the parent process is init, or is in another cgroup or PID namespace")
	}
	j.OfParent = true
	if err := j.noteStrangers(parent.PID); err != nil {
		return err
	}
	j.Strangers = slices.DeleteFunc(j.Strangers, func(p Process) bool { return p == j.Owner })
	return j.setRoot(parent)
}

// areNeighbours reports whether a process shares its cgroups and its PID namespace with its parent.
func areNeighbours(child, parent int) (bool, error) {
	var failed error
	cgroups := func(pid int) string {
		text, err := readProc(pid, "cgroup")
		failed = cmp.Or(failed, unlessGone(err)) // a kernel may have none
		return text
	}
	depth := func(pid int) int {
		pids, err := namespacePIDs(pid)
		failed = cmp.Or(failed, err)
		return len(pids)
	}
	are := cgroups(child) == cgroups(parent) && depth(child) == depth(parent)
	return are, failed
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
