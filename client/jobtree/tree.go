// Package jobtree finds the processes of a job.
//
// They are those in the job's cgroup, and those that were seen to descend from one of them. Nothing is left out by a guess at its
// purpose. A call that fails is no answer: it ends no job, and forgets no member.
//
// The node daemon and its guard have a Tree for each job. The client library has one for each command, to kill it while the node
// daemon is away.
package jobtree

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"
)

// rounds bounds how often one question looks at processes that keep forking and exiting.
const rounds = 4

// ErrNotChild rejects a command that its owner has not started.
var ErrNotChild = errors.New("the process is not a child of the caller")

// Tree is a command with its descendants. It is not safe for concurrent use.
type Tree struct {
	// Root is the command, zero until it has started.
	Root Process `json:"root,omitzero"`
	// Only leaves the descendants out, once Root is known.
	Only bool `json:"only,omitempty"`
	// Cgroup is a directory, "" for none.
	Cgroup string `json:"cgroup,omitempty"`
	// Borrowed is 0 for a cgroup that was made for the job. For that of its unit or container it is the inode, since the next
	// start of the unit has the same path.
	Borrowed uint64 `json:"borrowed,omitempty"`
	// Strangers are no members: the children that Root had before it became the command, and its parent in a borrowed cgroup.
	Strangers []Process `json:"strangers,omitempty"`
	// Known are the members outside Cgroup that were alive at the last survey, by PID. Root is not among them.
	Known []Process `json:"known,omitempty"`
}

// Survey is the result of a look at a Tree.
type Survey struct {
	// Members are the living processes, by PID.
	Members []Named
	// Stopped are those of them that a signal has stopped.
	Stopped []Process
	// IsComplete is false if a process was not examined, or may have forked before it exited.
	IsComplete bool
	// Err is a call that has failed, and may succeed later. It implies an incomplete survey.
	Err error
}

// IsEmpty reports whether the tree has no process. If its command has started, it will have none.
func (s Survey) IsEmpty() bool { return s.IsComplete && len(s.Members) == 0 }

// Has reports whether a process is a member.
func (s Survey) Has(p Process) bool {
	return slices.ContainsFunc(s.Members, func(member Named) bool { return member.Process == p })
}

// Processes returns the members without their names.
func (s Survey) Processes() (all []Process) {
	for _, member := range s.Members {
		all = append(all, member.Process)
	}
	return all
}

// Become records that a process is about to become the command. After an error the tree must not be used.
func (t *Tree) Become(root Process) error {
	all, failed := Children(root.PID)
	for _, pid := range all {
		s, err := readListed(pid)
		if err == nil {
			t.Strangers = append(t.Strangers, s.Process)
		}
		failed = cmp.Or(failed, unlessGone(err))
	}
	t.Root = root
	return failed
}

// Started records that the command is the child of owner with this PID, in the owner's PID namespace. It returns ErrNotChild
// if there is none. After any error Root is unchanged.
func (t *Tree) Started(owner Process, pid int) error {
	s, err := findChild(owner, pid)
	if errors.Is(err, errGone) {
		return ErrNotChild
	}
	if err == nil {
		t.Root = s.Process
	}
	return err
}

// IsAlone reports whether the command is the only member.
func (t *Tree) IsAlone() bool { return t.Only && t.Root != Process{} }

// Follow makes processes members, with their descendants.
func (t *Tree) Follow(more ...Process) { t.Known = byPID(slices.Concat(t.Known, more)) }

// byPID sorts processes, and removes repetitions.
func byPID(all []Process) []Process {
	slices.SortFunc(all, func(a, b Process) int { return cmp.Or(a.PID-b.PID, cmp.Compare(a.Started, b.Started)) })
	return slices.Compact(all)
}

// Survey returns the members, and updates Known. Its cost is that of the tree, whatever else runs on the machine.
func (t *Tree) Survey() (s Survey) {
	for range rounds {
		if s = t.survey(); s.IsComplete || s.Err == nil && len(s.Members) > 0 {
			break
		}
	}
	return s
}

// members are the living processes of a job, by PID.
type members map[int]stat

// survey leaves a member out that cannot be examined, but keeps it in Known.
func (t *Tree) survey() Survey {
	var missed gaps
	m, inside := members{}, members{}
	known := m.add(append([]Process{t.Root}, t.Known...), &missed)
	if !t.IsAlone() {
		if c := t.cgroup(&missed); c != "" && c.populated() {
			inside = c.members(&missed)
			maps.DeleteFunc(inside, func(_ int, s stat) bool { return slices.Contains(t.Strangers, s.Process) })
			maps.Copy(m, inside)
		}
		t.addDescendants(m, &missed)
	}

	survey := Survey{IsComplete: !missed.some, Err: missed.err}
	for _, pid := range slices.Sorted(maps.Keys(m)) {
		s := m[pid]
		survey.Members = append(survey.Members, s.Named)
		if s.stopped {
			survey.Stopped = append(survey.Stopped, s.Process)
		}
		if _, isInside := inside[pid]; !isInside {
			known = append(known, s.Process)
		}
	}
	t.Known = byPID(slices.DeleteFunc(known, func(p Process) bool { return p == t.Root }))
	return survey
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

// addDescendants finds members that have left the cgroup, as under "su -", while their parent lives.
func (t *Tree) addDescendants(m members, missed *gaps) {
	for queue := slices.Collect(maps.Keys(m)); len(queue) > 0; queue = queue[1:] {
		parent := m[queue[0]]
		all, err := Children(parent.PID)
		missed.note(err)
		for _, pid := range all {
			if _, has := m[pid]; has {
				continue
			}
			s, err := readChild(parent.Process, pid)
			missed.note(err)
			if err == nil && !s.exited && !slices.Contains(t.Strangers, s.Process) {
				m[pid] = s
				queue = append(queue, pid)
			}
		}
	}
}

// KillCgroup kills all processes in a cgroup that was made for the job, also those that fork meanwhile or cannot be examined. It
// reads nothing of them, so none can block it. Before Linux 5.14, or without the right to write, it does nothing.
func (t *Tree) KillCgroup() {
	if t.Cgroup != "" && t.Borrowed == 0 && !t.IsAlone() {
		_ = cgroup(t.Cgroup).write("cgroup.kill", "1") // callers also signal each member
	}
}

// KillOnce sends SIGKILL to the members, as far as the caller may, and returns the survey before that. Repeat it until that is empty.
func (t *Tree) KillOnce() Survey {
	s := t.Survey() // first: processes outside the cgroup are found by their living ancestors
	t.KillCgroup()
	for _, member := range s.Members {
		_ = member.Signal(syscall.SIGKILL) // the next survey shows whether it has worked
	}
	return s
}

// KillAndWait repeats KillOnce until the members have exited.
func (t *Tree) KillAndWait() error {
	const pause, limit = 5 * time.Millisecond, 10 * time.Second
	for began := time.Now(); ; time.Sleep(pause) {
		s := t.KillOnce()
		if s.IsEmpty() {
			return nil
		}
		if time.Since(began) > limit {
			return errors.Join(fmt.Errorf("processes of a job survive SIGKILL: %v", s.Members), s.Err)
		}
	}
}

// Lineage says where a process stands.
type Lineage struct {
	cgroup cgroup
	// ancestors begin with the process itself.
	ancestors []Process
}

// LineageOf returns the lineage of a living process.
func LineageOf(p Process) (l Lineage, _ error) {
	s, err := p.stat()
	for ; err == nil && !slices.Contains(l.ancestors, s.Process); s, err = readStat(s.parent) { // stale parents could form a cycle
		l.ancestors = append(l.ancestors, s.Process)
	}
	var cgroupErr error
	l.cgroup, cgroupErr = cgroupOf(p)
	if err = errors.Join(err, cgroupErr); IsTransient(err) {
		return Lineage{}, err
	}
	return l, nil
}

// Includes reports whether the process of a lineage is a member. It needs no survey.
func (t *Tree) Includes(l Lineage) bool {
	for i, p := range l.ancestors {
		if p == t.Root || slices.Contains(t.Known, p) {
			return i == 0 || !t.IsAlone()
		}
		if slices.Contains(t.Strangers, p) { // it may have adopted an orphan of the job
			return i > 0 && t.surrounds(l.cgroup)
		}
	}
	return t.surrounds(l.cgroup)
}

// surrounds reports whether the processes of a cgroup are members.
func (t *Tree) surrounds(inner cgroup) bool {
	c := t.cgroup(&gaps{})
	return c != "" && !t.IsAlone() && inner.isWithin(c)
}
