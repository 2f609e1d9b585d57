// Package jobtree tracks the process tree of a command that runs under a lock.
//
// A job's members are the processes in its cgroup, and those that were seen to descend from a member. Without a cgroup, the
// processes with the job's ID in their environment are members too; that is best effort, and needs a scan of /proc. All members
// keep the lock except daemons: processes with another session, no ancestor that keeps the lock, and neither the lock descriptor
// nor a standard stream of the job.
//
// A call that fails is no answer: it ends no job, forgets no member, and does not count as a signal.
//
// The node daemon keeps all jobs in a Registry. The client library has a Job of its own for each command, to kill it while the
// node daemon is away.
package jobtree

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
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
	// ConfinedTo is the owner's User.Lockspace.
	ConfinedTo string `json:"confined_to,omitempty"`
	// Root is the command itself, zero until it has started.
	Root Process `json:"root,omitzero"`
	// Only makes Root the only member, once it is known.
	Only bool `json:"only,omitempty"`
	// OfParent: Root is the parent of Owner. It ran before the job, so ParentMark takes the place of ID in the members' environment,
	// and Descriptor is the pipe from Root to Owner. Each is "" for none.
	OfParent   bool   `json:"of_parent,omitempty"`
	ParentMark string `json:"parent_mark,omitempty"`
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
	// AllDoomed: parents may have been ended while calls failed, so a daemon can no longer be told from a child that kept the lock.
	AllDoomed bool `json:"all_doomed,omitempty"`

	// scanned: /proc has been scanned since Root has exited.
	scanned bool
	// stopped are the members in the job's session that were stopped at the last look.
	stopped []Process
	// spared is the name of the processes that are no keepers for this caller, "" for none; see Spare.
	spared string
}

// New returns a job that owner is about to start.
func New(owner Process, uid int) *Job {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	s, _ := owner.stat()    // the session counts only once setRoot has replaced it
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

// Become records that the owner is about to become the command. After an error the job must not be used.
func (j *Job) Become() error {
	s, err := j.Owner.stat()
	if err != nil {
		return err
	}
	return errors.Join(j.noteStrangers(j.Owner.PID), j.setRoot(s))
}

func (j *Job) noteStrangers(parent int) error {
	all, failed := children(parent)
	for _, pid := range all {
		s, err := readListed(pid)
		if err == nil {
			j.Strangers = append(j.Strangers, s.Process)
		}
		failed = cmp.Or(failed, unlessGone(err))
	}
	return failed
}

// Started records that the command is the child of the owner with this PID, in the owner's PID namespace. It returns ErrNotChild
// if there is none. After any error Root is unchanged.
func (j *Job) Started(pid int) error {
	s, err := findChild(j.Owner, pid)
	if errors.Is(err, errGone) {
		return ErrNotChild
	}
	if err != nil {
		return err
	}
	return j.setRoot(s)
}

func (j *Job) setRoot(s stat) error {
	for fd := range 3 {
		if err := j.AddStream(s.PID, fd); err != nil {
			return err
		}
	}
	j.Root, j.Session = s.Process, s.session
	return nil
}

// AddStream adds an open file of a process to Streams, unless it is /dev/null or closed, or the caller may not look.
func (j *Job) AddStream(pid, fd int) error {
	id, err := streamID(pid, fd)
	if id != "" && !slices.Contains(j.Streams, id) {
		j.Streams = append(j.Streams, id)
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}

// RootInSession reports whether the command is alive, and still in the session in which it has started.
func (j *Job) RootInSession() bool {
	s, err := j.Root.stat()
	return err == nil && s.session == j.Session
}

func (j *Job) isAlone() bool { return j.Only && j.Root != Process{} }

// members are the living processes of a job, by PID.
type members map[int]stat

// query returns what a search must look for, nil if the job needs none.
func (j *Job) query() *marked {
	if j.Cgroup != "" || j.isAlone() {
		return nil
	}
	if j.OfParent {
		return j.parentQuery()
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

// survey returns the members, including those of an answered query, which may be nil. It does not search. A member that cannot be
// examined is left out, but stays in Known.
func (j *Job) survey(answer *marked) (m members, missed gaps) {
	m = members{}
	if j.isAlone() {
		m.add([]Process{j.Root}, &missed)
		return m, missed
	}
	unexamined := m.add(slices.Concat([]Process{j.Root}, j.Known, j.Doomed), &missed)

	inside := members{}
	if c := cgroup(j.Cgroup); c != "" && c.populated() {
		inside = c.members(&missed)
		maps.Copy(m, inside)
	} else if answer != nil {
		unexamined = append(unexamined, m.add(answer.found, &missed)...)
		hasLeft := func(p Process) bool { return m[p.PID].Process != p } // it may have forked since
		missed.some = missed.some || answer.unsure || slices.ContainsFunc(answer.found, hasLeft)
	}
	j.addDescendants(m, &missed)

	known := unexamined
	j.stopped = nil
	for pid, s := range m {
		if s.stopped && (s.session == j.Session || s.session == j.Root.PID) {
			j.stopped = append(j.stopped, s.Process)
		}
		if _, in := inside[pid]; !in {
			known = append(known, s.Process)
		}
	}
	j.Known = byPID(slices.DeleteFunc(known, func(p Process) bool { return p == j.Root }))
	return m, missed
}

// byPID sorts processes, and removes repetitions.
func byPID(all []Process) []Process {
	slices.SortFunc(all, func(a, b Process) int { return cmp.Or(a.PID-b.PID, cmp.Compare(a.Started, b.Started)) })
	return slices.Compact(all)
}

// add adds the processes that are alive, and returns those that could not be examined.
func (m members) add(all []Process, missed *gaps) (unexamined []Process) {
	for _, p := range all {
		if s, err := p.stat(); err == nil {
			m[p.PID] = s
		} else if missed.note(err) {
			unexamined = append(unexamined, p)
		}
	}
	return unexamined
}

// addDescendants finds members that have no mark, or have left the cgroup, while their parent lives.
func (j *Job) addDescendants(m members, missed *gaps) {
	for queue := slices.Collect(maps.Keys(m)); len(queue) > 0; queue = queue[1:] {
		parent := m[queue[0]]
		all, err := children(parent.PID)
		missed.note(err)
		for _, pid := range all {
			if _, has := m[pid]; has {
				continue
			}
			s, err := readChild(parent.Process, pid)
			missed.note(err)
			if err == nil && !s.exited && !slices.Contains(j.Strangers, s.Process) {
				m[pid] = s
				queue = append(queue, pid)
			}
		}
	}
}

// isTied reports whether a member keeps the lock regardless of its ancestors. One whose files cannot be examined does.
func (j *Job) isTied(s stat, missed *gaps) bool {
	switch {
	case s.Process == j.Root, s.session == j.Session, s.session == j.Root.PID, j.AllDoomed, slices.Contains(j.Doomed, s.Process):
		return true
	case j.Root == Process{}: // any member may be the command
		return true
	}
	has, err := hasOpen(s.PID, func(fd int) (bool, error) {
		link, err := linkOf(s.PID, fd)
		if err != nil || j.Descriptor != "" && strings.HasSuffix(link, j.Descriptor) {
			return err == nil, err
		}
		id, err := streamID(s.PID, fd)
		return slices.Contains(j.Streams, id), err
	})
	return missed.note(err) || has
}

// keepers returns the members that are no daemons, by PID.
func (j *Job) keepers(m members, missed *gaps) []Named {
	verdict := map[int]bool{}
	var keeps func(pid int) bool
	keeps = func(pid int) bool {
		s, member := m[pid]
		if v, done := verdict[pid]; done || !member {
			return v
		}
		verdict[pid] = false // parents that were read at different times could form a cycle
		verdict[pid] = keeps(s.parent) || j.isTied(s, missed)
		return verdict[pid]
	}
	var all []Named
	for _, pid := range slices.Sorted(maps.Keys(m)) {
		if keeps(pid) && !j.spares(m[pid]) {
			all = append(all, m[pid].Named)
		}
	}
	return all
}

// Keepers returns the processes that keep the lock. done is true if there are none and there will be none. With no keepers it
// can be false while processes come and go, or calls fail: ask again soon.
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
		m, missed := j.survey(answer)
		if keepers = j.keepers(m, &missed); len(keepers) > 0 {
			return keepers, false
		}
		if missed.some {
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

// Doom records the keepers in Doomed, before something else than Signal ends the command. If it cannot, it sets AllDoomed.
func (j *Job) Doom() {
	if j.Signal(0) != nil {
		j.AllDoomed = true
	}
}
