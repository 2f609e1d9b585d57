package jobtree

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"slices"
	"syscall"
)

// This file is for a process that follows one job beside the node daemon, in order to end it without the daemon.

// FindCgroup sets Cgroup if the node daemon has moved Root into a cgroup for this job, and the caller can see that.
// After an error that is not known.
func (j *Job) FindCgroup() error {
	c, err := cgroupOf(j.Root)
	if IsTransient(err) {
		return err
	}
	if err == nil && c.is(j.cgroupName()) {
		j.Cgroup = string(c)
	}
	return nil
}

// Children returns the PIDs of the children of a process, including those that wait to be reaped.
func Children(pid int) ([]int, error) { return children(pid) }

// AdoptOrphans makes the children of a subreaper members, unless they are spared. All its other descendants must be those of the command.
// It takes the place of a search, and finds processes without a mark too.
func (j *Job) AdoptOrphans(reaper Process) {
	orphans, _ := children(reaper.PID) // those that are missed stay its children until the next call
	var missed gaps
	for _, pid := range orphans {
		if s, err := readChild(reaper, pid); err == nil && !j.spares(s) {
			j.Known = append(j.Known, s.Process)
		} else if errors.Is(err, hiddenError(pid)) {
			missed.note(err)
		}
	}
	j.noteHidden(missed)
}

// FollowHidden is Follow, and also notes the members that the mount option hidepid hides: those of other users, and those that are not
// dumpable. They are known only by their PIDs, so it must be called too often for a PID to be reused in between.
func (j *Job) FollowHidden() {
	_, missed := j.survey(nil)
	j.noteHidden(missed)
}

func (j *Job) noteHidden(missed gaps) {
	for _, pid := range missed.hidden {
		if pid != j.Root.PID && !slices.ContainsFunc(j.Known, func(p Process) bool { return p.PID == pid }) {
			j.Known = append(j.Known, Process{PID: pid})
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

// KillCgroup follows a SIGKILL that keepers have survived. It kills the job's cgroup, with the spared processes in it. It takes daemons
// along only if nothing else reaches a keeper, as under sudo.
func (j *Job) KillCgroup() {
	m, keepers, failed := j.examine(nil)
	maps.DeleteFunc(m, func(_ int, s stat) bool { return j.spares(s) })
	noDaemons := failed == nil && len(keepers) > 0 && len(keepers) == len(m)
	isOutOfReach := func(p Process) bool { return errors.Is(syscall.Kill(p.PID, 0), syscall.EPERM) }
	if noDaemons || slices.ContainsFunc(j.Doomed, isOutOfReach) {
		j.killCgroup()
	}
}

// SignalKnown is Signal without a search, so its time does not depend on the rest of the machine. It follows FollowHidden, and takes
// each hidden member for a keeper.
func (j *Job) SignalKnown(s syscall.Signal) error {
	failed := j.signal(s, nil)
	if failed != nil && s != syscall.SIGKILL {
		return failed
	}
	all := []Process{j.Root}
	if !j.isAlone() {
		all = append(all, j.Known...)
	}
	for _, p := range all {
		if _, err := p.stat(); errors.Is(err, hiddenError(p.PID)) {
			j.Doomed = append(j.Doomed, p)
			_ = syscall.Kill(p.PID, s) // it has exited, or is left to KillCgroup
		} else if IsTransient(err) {
			failed = cmp.Or(failed, err)
		}
	}
	j.Doomed = byPID(j.Doomed)
	return failed
}
