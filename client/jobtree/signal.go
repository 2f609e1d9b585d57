package jobtree

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"syscall"
)

// Signal sends a signal to the processes that keep the lock, as far as the caller may. Unless the whole cgroup can be killed,
// a child that is forked at that moment is missed: repeat SIGKILL until Keepers is done. Doomed has the processes afterwards.
// After an error some or all of them have not got the signal, and the call is to be repeated.
func (j *Job) Signal(s syscall.Signal) error {
	q := j.query()
	if q != nil && s == syscall.SIGKILL {
		_ = j.signal(s, nil) // the known ones need not wait; the next line repeats it
	}
	return j.signal(s, search(q))
}

// signal is Signal for the members of a survey.
func (j *Job) signal(s syscall.Signal, answer *marked) error {
	m, keepers, failed := j.examine(answer)
	if failed != nil { // the exit of a parent would turn a child that was overlooked into a daemon, so only SIGKILL does not wait
		if s == syscall.SIGKILL {
			j.killBlindly(m)
		}
		return failed
	}
	j.doom(m, keepers)
	if s == 0 {
		return nil
	}
	for _, p := range keepers {
		if err := p.Signal(s); !errors.Is(err, fs.ErrPermission) {
			failed = cmp.Or(failed, err)
		}
	}
	// Last, since it waits for the kernel's lock on all cgroups.
	if s == syscall.SIGKILL && len(keepers) == len(m) {
		j.killCgroup()
	}
	return failed
}

// examine returns the members of a survey and the keepers among them. It tries again if a call fails.
func (j *Job) examine(answer *marked) (m members, keepers []Named, failed error) {
	for range rounds {
		var missed gaps
		m, missed = j.survey(answer)
		keepers = j.keepers(m, &missed)
		if failed = missed.err; failed == nil {
			break
		}
	}
	return m, keepers, failed
}

// doom sets Doomed. Of the earlier ones, those stay that the caller may not examine.
func (j *Job) doom(m members, keepers []Named) {
	doomed := slices.DeleteFunc(slices.Clone(j.Doomed), func(p Process) bool { return m[p.PID].Process == p || !p.Alive() })
	for _, p := range keepers {
		doomed = append(doomed, p.Process)
	}
	j.Doomed = byPID(doomed)
}

// killBlindly kills what it can of a job that cannot be examined, daemons included: its lock may be about to move.
func (j *Job) killBlindly(m members) {
	for _, s := range m {
		if !j.spares(s) && s.Signal(syscall.SIGKILL) == nil {
			j.AllDoomed = true
		}
	}
	if j.killCgroup() {
		j.AllDoomed = true
	}
}

// killCgroup reports whether it has killed all processes in the job's cgroup. That needs Linux 5.14, and the right to write.
func (j *Job) killCgroup() bool {
	return j.Cgroup != "" && !j.isAlone() && cgroup(j.Cgroup).write("cgroup.kill", "1") == nil
}
