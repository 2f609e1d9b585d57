package jobtree

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// AdoptParent makes the owner's parent the command of the job. All its descendants are members, also those that it has already,
// since it may hand the work to them. The error says why that process must not be killed on the owner's behalf.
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
	if err := errors.Join(j.noteTraces(owner, parent), j.setRoot(parent)); err != nil {
		return err
	}
	_, missed := j.survey(nil) // older children have no traces
	return missed.err
}

// noteTraces sets ParentMark and Descriptor, by which a search finds the children that the parent leaves without a cgroup. A child
// that has executed a program inherits the mark, and one that is only forked the pipe.
func (j *Job) noteTraces(owner, parent stat) error {
	input, linkErr := linkOf(owner.PID, 0)
	pids, pidErr := namespacePIDs(parent.PID)
	if err := cmp.Or(linkErr, pidErr); err != nil && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	if j.Descriptor = ""; strings.HasPrefix(input, "pipe:") {
		j.Descriptor = input
	}

	// The mark names the parent's PID, since one that the parent has inherited would cover its siblings too.
	pids = append([]int{parent.PID}, pids...)
	prefix := fmt.Sprintf("caller-%d-", pids[len(pids)-1])
	ids, known := owner.marks()
	if !known {
		return fmt.Errorf("the environment of process %d cannot be read: %w", owner.PID, syscall.EIO)
	}
	for _, id := range ids {
		if strings.HasPrefix(id, prefix) {
			j.ParentMark = id
		}
	}
	return nil
}

// parentQuery is query for a job of AdoptParent.
func (j *Job) parentQuery() *marked {
	q := &marked{id: cmp.Or(j.ParentMark, j.ID), uid: j.UID, since: j.Root.Started}
	if strings.HasPrefix(j.Descriptor, "pipe:") { // a node daemon of release 0.5.0 has recorded the owner's lock descriptor
		q.pipe = j.Descriptor
	}
	return q
}

// takeTree moves a process into the cgroup, and those of its descendants that have shared its cgroup. Each parent comes before its
// children are listed, so that none is forked outside meanwhile. The others stay where they were put, and are followed by descent.
func (c cgroup) takeTree(root Process) error {
	home, err := readProc(root.PID, "cgroup")
	if err == nil {
		err = c.take(root)
	}
	for queue := []Process{root}; err == nil && len(queue) > 0; queue = queue[1:] {
		var all []int
		all, err = children(queue[0].PID)
		for _, pid := range all {
			child, childErr := readChild(queue[0], pid)
			if childErr == nil {
				queue = append(queue, child.Process)
				childErr = c.takeFrom(home, child.Process)
			}
			if IsTransient(childErr) {
				err = childErr
			}
		}
	}
	return err
}

// takeFrom is take for a process whose file "cgroup" has the text home.
func (c cgroup) takeFrom(home string, p Process) error {
	if text, err := readProc(p.PID, "cgroup"); err != nil || text != home {
		return err
	}
	return c.take(p)
}

// ourCgroups matches what this package adds to the path of a cgroup.
var ourCgroups = regexp.MustCompile(`/(` + jobPrefix + `|` + appPrefix + `)[^/\n]*`)

// areNeighbours reports whether a process shares its cgroups and its PID namespace with its parent. The cgroups of jobs do not
// count, since another lock of the parent may be moving both.
func areNeighbours(child, parent int) (bool, error) {
	var failed error
	cgroups := func(pid int) string {
		text, err := readProc(pid, "cgroup")
		failed = cmp.Or(failed, unlessGone(err)) // a kernel may have none
		return strings.ReplaceAll(ourCgroups.ReplaceAllString(text, ""), "/\n", "\n")
	}
	depth := func(pid int) int {
		pids, err := namespacePIDs(pid)
		failed = cmp.Or(failed, err)
		return len(pids)
	}
	are := cgroups(child) == cgroups(parent) && depth(child) == depth(parent)
	return are, failed
}

// noteSharer records that a job needs its cgroup, if others may have the same one. The caller holds moving.
func (r *Registry) noteSharer(e *entry) {
	if e.OfParent && e.Cgroup != "" && !e.over {
		r.sharers[e.ID] = cgroup(e.Cgroup)
	}
}

// leaveCgroup removes the cgroup of a job, unless another one needs it. The caller holds moving.
func (r *Registry) leaveCgroup(e *entry) error {
	delete(r.sharers, e.ID)
	for _, c := range r.sharers {
		if c == cgroup(e.Cgroup) {
			return nil
		}
	}
	return cgroup(e.Cgroup).remove()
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
		if e.OfParent && !e.Condemned && !e.over {
			e.over, e.Released = true, true
			if !r.remove(e) { // the cgroup stays while another job is below it, and so does the file
				_ = r.save(e) // as in with
			}
		}
		e.mu.Unlock()
	}
}
