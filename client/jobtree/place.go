package jobtree

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Placement is a request for the cgroup of a job.
type Placement struct {
	// ID is the job's, and names the cgroup.
	ID string
	// Owner starts the command unless that runs already, and UID is its user.
	Owner Process
	UID   int
	// StartsInside: the owner will start the command in the cgroup, and needs the right to. StartsOutside: it cannot, so Gather follows.
	StartsInside, StartsOutside bool
	// Record is called when Tree.Cgroup is set, and before anything is created. So a later process can clean up.
	Record func() error
}

// Place gives the job a cgroup below that of its command, which is moved there with its descendants, or else below that of the
// owner. After an error Cgroup may name one that remains to be removed.
func (t *Tree) Place(p Placement) error {
	home, err := cgroupOf(cmp.Or(t.Root, p.Owner))
	if err != nil {
		return err
	}
	if t.Root == p.Owner && t.borrow(home) {
		return nil
	}
	needsApp := p.StartsInside && p.UID != 0 && !ownedBy(home.file("cgroup.procs"), p.UID)
	app := fmt.Sprintf("%s%d-%d", appPrefix, p.Owner.PID, p.Owner.Started)
	if needsApp = needsApp || p.StartsOutside && !home.is(app); needsApp {
		home = home.child(app)
	}
	c := home.child(jobPrefix + p.ID)
	t.Cgroup = string(c)
	if err := p.Record(); err != nil {
		return err
	}
	if needsApp {
		if err := home.makeFor(p.UID); err != nil {
			return err
		}
	}
	switch err := c.makeFor(p.UID); {
	case err != nil:
		return err
	case t.Root != Process{}:
		return c.takeTree(t.Root, t.Strangers)
	case needsApp:
		return home.take(p.Owner)
	}
	return nil
}

// Gather moves a command that has started outside its cgroup there, with all that it has started meanwhile. Those processes are in the
// cgroup of the application, which has nothing else but the application's other descendants. So an orphan there that is younger than
// the command is taken to be the command's.
func (t *Tree) Gather(owner Process) error {
	const maxRounds = 100 // a process can fork and exit before it is moved
	pids, err := namespacePIDs(owner.PID)
	adoptsOrphans := len(pids) > 0 && pids[len(pids)-1] == 1
	for range maxRounds {
		var missed gaps
		missed.note(err)
		outside := members{}
		listed, unlisted := cgroup(t.Cgroup).parent().own()
		for _, pid := range listed {
			s, err := readStat(pid)
			if missed.note(err); err == nil {
				outside[pid] = s
			}
		}
		isQuiet := len(outside) == len(listed)
		for _, s := range outside {
			top := outside.topOf(s, owner)
			isYounger := cmp.Or(cmp.Compare(top.Started, t.Root.Started), top.PID-t.Root.PID) >= 0
			if s.Process != owner && isYounger && (top.Process == t.Root || top.parent != owner.PID || adoptsOrphans) {
				isQuiet = false
				missed.note(orGone(cgroup(t.Cgroup).take(s.Process)))
			}
		}
		if failed := cmp.Or(unlisted, missed.err); failed != nil || isQuiet {
			return failed
		}
	}
	return errors.New("its processes cannot be moved, or fork faster than that")
}

// topOf returns the oldest ancestor of a process among m, below owner.
func (m members) topOf(s stat, owner Process) stat {
	for range len(m) { // parents that were read at different times could form a cycle
		parent, has := m[s.parent]
		if !has || parent.Process == owner {
			break
		}
		s = parent
	}
	return s
}

// borrow takes the cgroup of a unit or container for the job, if that has limits and nothing else. Runtimes read only the limits of
// their own cgroup, and one below it could have none: the kernel would then keep the service manager from starting any process
// in the unit. The command's parent may be there too if it runs the same binary, as that of "gulm_tool run" does.
func (t *Tree) borrow(home cgroup) bool {
	if !home.hasLimit() {
		return false
	}
	var missed gaps
	inside, inode := home.members(&missed), home.inode(&missed)
	parent, hasParent := inside[inside[t.Root.PID].parent]
	if hasParent && binaryOf(parent.PID) != "" && binaryOf(parent.PID) == binaryOf(t.Root.PID) {
		delete(inside, parent.PID)
	}
	if missed.some || len(inside) != 1 {
		return false
	}
	t.Cgroup, t.Borrowed = string(home), inode
	if hasParent {
		t.Strangers = append(t.Strangers, parent.Process)
	}
	return true
}

// binaryOf returns "" if that is not known.
func binaryOf(pid int) string {
	path, _ := os.Readlink(procPath(pid, "exe"))
	return path
}

// hasLimit reports whether the cgroup itself limits memory or CPU time.
func (c cgroup) hasLimit() bool {
	return slices.ContainsFunc([]string{"memory.max", "memory.high", "cpu.max"}, func(name string) bool {
		limit, err := readPlainly(c.file(name))
		return err == nil && !strings.HasPrefix(string(limit), "max")
	})
}

// inode returns 0 for a cgroup that does not exist, and after a failed call.
func (c cgroup) inode(missed *gaps) uint64 {
	var dir syscall.Stat_t
	if err := syscall.Stat(string(c), &dir); err != nil && !isRemoved(err) {
		missed.note(err)
	}
	return dir.Ino
}

// cgroup returns "" if the job has none any more.
func (t *Tree) cgroup(missed *gaps) cgroup {
	if c := cgroup(t.Cgroup); t.Borrowed == 0 || c.inode(missed) == t.Borrowed {
		return c
	}
	return ""
}

// FindCgroup sets Cgroup if the node daemon has made one for a job of owner, and the caller can see that.
func (t *Tree) FindCgroup(owner Process, id string) {
	if home, err := cgroupOf(owner); err == nil && home.child(jobPrefix+id).inode(&gaps{}) != 0 {
		t.Cgroup = home.file(jobPrefix + id)
	}
}

// IsRootInside reports whether Root is known to be in the cgroup that was made for the job, whose name is unique.
func (t *Tree) IsRootInside() bool {
	text, _ := readProc(t.Root.PID, "cgroup") // "" after an error
	return t.Cgroup != "" && strings.Contains(strings.ReplaceAll(text, "\n", "/"), "/"+filepath.Base(t.Cgroup)+"/")
}

// Unplace removes the cgroup that Place has made, and moves any processes in it to its parent. It fails while another job is below it.
func (t *Tree) Unplace() error {
	if t.Cgroup != "" && t.Borrowed == 0 {
		if err := cgroup(t.Cgroup).remove(); err != nil {
			return err
		}
	}
	t.Cgroup, t.Borrowed = "", 0
	return nil
}

// RemoveStale removes the empty cgroups of old jobs beside that of this one.
func (t *Tree) RemoveStale() {
	if t.Cgroup != "" {
		cgroup(t.Cgroup).parent().removeStale()
	}
}

// ExpectMove is for a caller that may soon call Place. The kernel lets a move between cgroups wait for an RCU grace period, often
// over 10 ms, unless another one has just done so. This moves the calling process to where it is.
func ExpectMove() {
	self, _ := readStat(os.Getpid())
	if home, err := cgroupOf(self.Process); err == nil {
		_ = home.take(self.Process) // only speed depends on it
	}
}

// MoveAside moves a process to a cgroup of this name beside its own, or below it if that is the root. The process keeps its weight.
func MoveAside(p Process, name string) error {
	home, err := cgroupOf(p)
	if err != nil {
		return err
	}
	aside := home.child(name)
	if _, err := os.Stat(home.parent().file("cgroup.controllers")); err == nil {
		aside = home.parent().child(name)
	}
	if err := os.MkdirAll(string(aside), 0o755); err != nil {
		return err
	}
	if weight, err := readPlainly(home.file("cpu.weight")); err == nil {
		_ = aside.write("cpu.weight", string(weight)) // else it has the default
	}
	return aside.take(p)
}

// takeTree moves a process into the cgroup, and those of its descendants that have shared its cgroup. Each parent comes before its
// children are listed, so that none is forked outside meanwhile. The others stay where they were put, and are followed by descent.
func (c cgroup) takeTree(root Process, strangers []Process) error {
	home, err := readProc(root.PID, "cgroup")
	if err == nil {
		err = c.take(root)
	}
	for queue := []Process{root}; err == nil && len(queue) > 0; queue = queue[1:] {
		var all []int
		all, err = Children(queue[0].PID)
		for _, pid := range all {
			child, childErr := readChild(queue[0], pid)
			if childErr == nil && !slices.Contains(strangers, child.Process) {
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
