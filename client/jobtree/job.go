// Package jobtree tracks the process tree of a command that runs under a lock.
//
// A job's members are the processes in its cgroup, and those that were seen to descend from a member. Without a cgroup, the
// processes with the job's ID in their environment are members too; that is best effort, and needs a scan of /proc. All members
// keep the lock except daemons: processes with another session, no ancestor that keeps the lock, and neither the lock descriptor
// nor a standard stream of the job.
//
// The node daemon keeps all jobs in a Registry. The client library has a Job of its own for each command, to kill it while the
// node daemon is away.
package jobtree

import (
	"crypto/rand"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"syscall"
)

// Variable is the environment variable with the IDs of the jobs without a cgroup to which a process belongs.
const Variable = "GULM_JOB"

// rounds bounds how often one question looks at processes that keep forking and exiting.
const rounds = 4

// Job is one command with its descendants. It is not safe for concurrent use.
type Job struct {
	// ID is random, so that other users cannot put it in their environment.
	ID string `json:"id"`
	// Owner is the application that starts the command, and UID its user. It is a member only if it is also Root, or with OfParent.
	Owner Process `json:"owner"`
	UID   int     `json:"uid"`
	// Root is the command itself, zero until it has started.
	Root Process `json:"root,omitzero"`
	// Only makes Root the only member, once it is known.
	Only bool `json:"only,omitempty"`
	// OfParent: Root is the parent of Owner. It ran before the job, so the members have neither a cgroup nor a mark.
	OfParent bool `json:"of_parent,omitempty"`
	// Cgroup is a directory, "" for none.
	Cgroup string `json:"cgroup,omitempty"`
	// Session is the one in which Root has started, Streams are its standard streams as StreamID names them, and Descriptor
	// is how the path of the lock descriptor ends.
	Session    int      `json:"session"`
	Streams    []string `json:"streams,omitempty"`
	Descriptor string   `json:"descriptor,omitempty"`
	// Strangers are the children that Root had before it became the command.
	Strangers []Process `json:"strangers,omitempty"`
	// Known are the members outside Cgroup that were alive at the last look, by PID.
	Known []Process `json:"known,omitempty"`
	// Doomed are the members that kept the lock at the last Signal or Doom. The exit of their parent does not turn them into daemons.
	Doomed []Process `json:"doomed,omitempty"`

	// scanned: /proc has been scanned since Root has exited.
	scanned bool
}

// New returns a job that owner is about to start.
func New(owner Process, uid int) *Job {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	s, _ := owner.stat()
	return &Job{ID: hex.EncodeToString(id[:]), Owner: owner, UID: uid, Session: s.session}
}

// Mark returns env with the job's ID in Variable.
func (j *Job) Mark(env []string) []string {
	ids := j.ID
	env = slices.DeleteFunc(slices.Clone(env), func(entry string) bool {
		outer, is := strings.CutPrefix(entry, Variable+"=")
		if is {
			ids = outer + ":" + j.ID
		}
		return is
	})
	return append(env, Variable+"="+ids)
}

// Become records that the owner is about to become the command.
func (j *Job) Become() {
	j.noteStrangers(j.Owner.PID)
	if s, ok := j.Owner.stat(); ok {
		j.setRoot(s)
	}
}

func (j *Job) noteStrangers(parent int) {
	for _, pid := range children(parent) {
		if s, ok := readStat(pid); ok {
			j.Strangers = append(j.Strangers, s.Process)
		}
	}
}

// Started records that the command is the child of the owner with this PID, in the owner's PID namespace. It returns false
// if there is none.
func (j *Job) Started(pid int) bool {
	s, ok := findChild(j.Owner, pid)
	if ok {
		j.setRoot(s)
	}
	return ok
}

func (j *Job) setRoot(s stat) {
	j.Root, j.Session = s.Process, s.session
	for fd := range 3 {
		if id := StreamID(s.PID, fd); id != "" && !slices.Contains(j.Streams, id) {
			j.Streams = append(j.Streams, id)
		}
	}
}

// RootInSession reports whether the command is alive, and still in the session in which it has started.
func (j *Job) RootInSession() bool {
	s, alive := j.Root.stat()
	return alive && s.session == j.Session
}

func (j *Job) isAlone() bool { return j.Only && j.Root != Process{} }

// members are the living processes of a job, by PID.
type members map[int]stat

// query returns what a search must look for, nil if the job needs none.
func (j *Job) query() *marked {
	if j.Cgroup != "" || j.isAlone() || j.OfParent {
		return nil
	}
	return &marked{id: j.ID, uid: j.UID, since: max(j.Owner.Started, j.Root.Started)}
}

// search answers a query, which may be nil.
func search(q *marked) *marked {
	if q != nil {
		markSearch.answer(q)
	}
	return q
}

// survey returns the members, including those of an answered query, which may be nil. It does not search. complete is false if a
// process could not be examined: it may be a member, or have left a child.
func (j *Job) survey(answer *marked) (m members, complete bool) {
	m, complete = members{}, true
	seeds := []Process{j.Root}
	if !j.isAlone() {
		seeds = slices.Concat(seeds, j.Known, j.Doomed)
	}
	for _, p := range seeds {
		if s, alive := p.stat(); alive {
			m[p.PID] = s
		}
	}
	if j.isAlone() {
		return m, true
	}

	inside := members{}
	if c := cgroup(j.Cgroup); c != "" && c.populated() {
		for _, pid := range c.pids() {
			if s, ok := readStat(pid); ok && !s.exited {
				inside[pid] = s
			} else {
				complete = false
			}
		}
		complete = complete && len(inside) > 0
		maps.Copy(m, inside)
	} else if answer != nil {
		complete = answer.addTo(m)
	}
	j.addDescendants(m)

	j.Known = nil
	for _, pid := range slices.Sorted(maps.Keys(m)) {
		if _, in := inside[pid]; !in && pid != j.Root.PID {
			j.Known = append(j.Known, m[pid].Process)
		}
	}
	return m, complete
}

// addTo adds the processes that were found. It returns false if there may be others.
func (q *marked) addTo(m members) (complete bool) {
	complete = !q.unsure
	for _, p := range q.found {
		if s, alive := p.stat(); alive {
			m[p.PID] = s
		} else {
			complete = false // it may have forked since
		}
	}
	return complete
}

// addDescendants finds members that have no mark, or have left the cgroup, while their parent lives.
func (j *Job) addDescendants(m members) {
	for queue := slices.Collect(maps.Keys(m)); len(queue) > 0; queue = queue[1:] {
		parent := m[queue[0]]
		for _, pid := range children(parent.PID) {
			if _, has := m[pid]; has {
				continue
			}
			s, ok := readStat(pid)
			if ok && !s.exited && s.parent == parent.PID && parent.Alive() && !slices.Contains(j.Strangers, s.Process) {
				m[pid] = s
				queue = append(queue, pid)
			}
		}
	}
}

// isTied reports whether a member keeps the lock regardless of its ancestors.
func (j *Job) isTied(s stat) bool {
	switch {
	case s.Process == j.Root, s.session == j.Session, s.session == j.Root.PID, slices.Contains(j.Doomed, s.Process):
		return true
	case j.Root == Process{}: // any member may be the command
		return true
	}
	has, known := hasOpen(s.PID, func(fd int) bool {
		return j.Descriptor != "" && strings.HasSuffix(linkOf(s.PID, fd), j.Descriptor) || slices.Contains(j.Streams, StreamID(s.PID, fd))
	})
	return has || !known
}

// keepers returns the members that are no daemons, by PID.
func (j *Job) keepers(m members) []Named {
	verdict := map[int]bool{}
	var keeps func(pid int) bool
	keeps = func(pid int) bool {
		s, member := m[pid]
		if v, done := verdict[pid]; done || !member {
			return v
		}
		verdict[pid] = false // parents that were read at different times could form a cycle
		verdict[pid] = keeps(s.parent) || j.isTied(s)
		return verdict[pid]
	}
	var all []Named
	for _, pid := range slices.Sorted(maps.Keys(m)) {
		if keeps(pid) {
			all = append(all, m[pid].Named)
		}
	}
	return all
}

// Keepers returns the processes that keep the lock. done is true if there are none and there will be none. With no keepers it
// can be false while processes come and go: ask again soon.
func (j *Job) Keepers() (keepers []Named, done bool) { return j.findKeepers(search) }

// findKeepers is Keepers with a function in the place of search.
func (j *Job) findKeepers(search func(*marked) *marked) (keepers []Named, done bool) {
	var daemons members
	for round := range rounds {
		// The known members usually suffice for the answer, but orphans must be found once to be named and followed.
		first := !j.scanned && !j.Root.Alive()
		j.scanned = j.scanned || first && j.Root != Process{}
		var answer *marked
		if round > 0 || first {
			answer = search(j.query())
		}
		m, complete := j.survey(answer)
		if keepers = j.keepers(m); len(keepers) > 0 {
			return keepers, false
		}
		if !complete {
			continue
		}
		if len(m) == 0 && (j.Cgroup != "" || j.isAlone() || round > 0) {
			return nil, true
		}
		// A member may have forked before it became a daemon, so each must be one in two looks.
		isNew := func(s stat) bool { return daemons[s.PID].Process != s.Process }
		if daemons != nil && !slices.ContainsFunc(slices.Collect(maps.Values(m)), isNew) {
			return nil, true
		}
		daemons = m
	}
	return nil, false
}

// Follow notes the descendants of the members, so that they stay known when their parents exit.
func (j *Job) Follow() { j.survey(nil) }

// Doom records the keepers in Doomed, before something else than Signal ends the command.
func (j *Job) Doom() { j.Signal(0) }

// Signal sends a signal to the processes that keep the lock, as far as the caller may. Unless the whole cgroup can be killed,
// a child that is forked at that moment is missed: repeat SIGKILL until Keepers is done. Doomed has the processes afterwards.
func (j *Job) Signal(s syscall.Signal) {
	q := j.query()
	if q != nil && s == syscall.SIGKILL {
		j.signal(s, nil) // the known ones need not wait
	}
	j.signal(s, search(q))
}

// signal is Signal for the members of a survey.
func (j *Job) signal(s syscall.Signal, answer *marked) {
	m, _ := j.survey(answer)
	keepers := j.keepers(m)
	j.Doomed = nil
	for _, p := range keepers {
		j.Doomed = append(j.Doomed, p.Process)
	}
	if s == 0 {
		return
	}
	for _, p := range keepers {
		p.Signal(s)
	}
	// Last, since it waits for the kernel's lock on all cgroups.
	if s == syscall.SIGKILL && j.Cgroup != "" && !j.isAlone() && len(keepers) == len(m) {
		_ = cgroup(j.Cgroup).write("cgroup.kill", "1") // needs Linux 5.14, and the right to write
	}
}
