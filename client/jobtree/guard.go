package jobtree

import (
	"maps"
	"os"
	"syscall"
)

// This file is for a process that follows one job beside the node daemon, in order to end it without the daemon.

// FindCgroup sets Cgroup if the node daemon has moved Root into a cgroup for this job, and the caller can see that.
func (j *Job) FindCgroup() {
	if c, err := cgroupOf(j.Root); err == nil && c.is(j.cgroupName()) {
		j.Cgroup = string(c)
	}
}

// Children returns the PIDs of the children of a process, including those that wait to be reaped.
func Children(pid int) ([]int, error) { return children(pid) }

// AdoptOrphans makes the children of a subreaper members, unless they are spared. All its other descendants must be those of the command.
// It takes the place of a search, and finds processes without a mark too.
func (j *Job) AdoptOrphans(reaper Process) {
	orphans, _ := children(reaper.PID) // those that are missed stay its children until the next call
	for _, pid := range orphans {
		if s, err := readChild(reaper, pid); err == nil && !j.spares(s) {
			j.Known = append(j.Known, s.Process)
		}
	}
	j.Known = byPID(j.Known)
}

// Spare makes the caller and the processes with a name no keepers, so that they get no signal and the job is done without them. The guards of a
// process with two locks are members of both jobs, and must neither kill nor wait for each other.
func (j *Job) Spare(name string) { j.spared = name }

func (j *Job) spares(s stat) bool {
	return j.spared != "" && (s.Name == j.spared || s.PID == os.Getpid())
}

// KillCgroup kills the job's cgroup, with the spared processes in it, if keepers are left and no daemon is. That reaches the processes
// of other users.
func (j *Job) KillCgroup() {
	m, keepers, failed := j.examine(nil)
	maps.DeleteFunc(m, func(_ int, s stat) bool { return j.spares(s) })
	if failed == nil && len(keepers) > 0 && len(keepers) == len(m) {
		j.killCgroup()
	}
}

// SignalKnown is Signal without a search, so its time does not depend on the rest of the machine.
func (j *Job) SignalKnown(s syscall.Signal) error { return j.signal(s, nil) }
