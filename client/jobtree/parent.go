package jobtree

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
)

// ParentOf returns the parent of a process that holds a lock for it. The error says why that parent must not be killed on behalf of
// the process, which runs as the user uid.
func ParentOf(p Process, uid int) (Process, error) {
	child, childErr := p.stat()
	parent, parentErr := readStat(child.parent)
	if err := cmp.Or(childErr, parentErr); errors.Is(err, errGone) || parent.exited {
		return Process{}, errors.New("the parent process has exited")
	} else if err != nil {
		return Process{}, err
	}
	isOwn, userErr := mayKill(uid, parent.PID)
	isNear, placeErr := areNeighbours(child.PID, parent.PID)
	switch err := cmp.Or(userErr, placeErr); {
	case err != nil:
		return Process{}, err
	case !isOwn:
		return Process{}, errors.New("the parent process belongs to another user")
	case parent.PID == 1, !isNear:
		// An orphan's parent is a service manager or a container's runtime, which has not asked for a lock.
		return Process{}, errors.New("the parent process is init, or is in another cgroup or PID namespace")
	}
	return parent.Process, nil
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
