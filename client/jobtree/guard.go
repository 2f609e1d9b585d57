package jobtree

import (
	"slices"
	"syscall"
)

// This file is for a process that follows one job beside the node daemon, in order to end it without the daemon.

// FindCgroup sets Cgroup if the node daemon has moved Root into a cgroup for this job, and the caller can see that.
func (j *Job) FindCgroup() {
	if c, err := cgroupOf(j.Root); err == nil && c.is(jobPrefix+j.ID) {
		j.Cgroup = string(c)
	}
}

// Children returns the PIDs of the children of a process, including those that wait to be reaped.
func Children(pid int) ([]int, error) { return children(pid) }

// AdoptOrphans makes the children of a subreaper members, except Strangers. All its other descendants must be those of the command.
// It takes the place of a search, and finds processes without a mark too.
func (j *Job) AdoptOrphans(reaper Process) {
	orphans, _ := children(reaper.PID) // those that are missed stay its children until the next call
	for _, pid := range orphans {
		if s, err := readChild(reaper, pid); err == nil && !slices.Contains(j.Strangers, s.Process) {
			j.Known = append(j.Known, s.Process)
		}
	}
	j.Known = byPID(j.Known)
}

// SignalKnown is Signal without a search, so its time does not depend on the rest of the machine.
func (j *Job) SignalKnown(s syscall.Signal) error { return j.signal(s, nil) }
