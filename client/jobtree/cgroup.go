package jobtree

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/proto/host"
)

// Prefixes of the names of the cgroups that this package makes.
const (
	jobPrefix = "gulm-job-"
	// appPrefix: a process can start a child in another cgroup only if it may write to their common ancestor. An unprivileged
	// application therefore stays in such a cgroup, which is its own, for as long as it has jobs below it.
	appPrefix = "gulm-app-"
)

// cgroup is the directory of a cgroup v2. One that does not exist has no processes.
type cgroup string

func (c cgroup) file(name string) string  { return filepath.Join(string(c), name) }
func (c cgroup) child(name string) cgroup { return cgroup(c.file(name)) }
func (c cgroup) parent() cgroup           { return cgroup(filepath.Dir(string(c))) }
func (c cgroup) is(prefix string) bool    { return strings.HasPrefix(filepath.Base(string(c)), prefix) }
func (c cgroup) isOurs() bool             { return c.is(jobPrefix) || c.is(appPrefix) }

// cgroupOf returns the cgroup of a process, as the kernel names it to the caller.
func cgroupOf(p Process) (cgroup, error) {
	member, err := readProc(p.PID, "cgroup")
	if errors.Is(err, errGone) && p.Alive() {
		return "", errors.New("the kernel has no cgroups")
	}
	if err == nil {
		_, err = p.stat()
	}
	if err != nil {
		return "", fmt.Errorf("the cgroup of process %d cannot be read: %w", p.PID, err)
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return "", err
	}
	for _, c := range locate(member, string(mounts)) {
		if _, err := os.Stat(c.file("cgroup.controllers")); err == nil || IsTransient(err) { // else another mount hides it
			return c, err
		}
	}
	return "", fmt.Errorf("no cgroup2 file system with the cgroup of process %d is mounted", p.PID)
}

// locate returns where a cgroup is mounted, from the texts of /proc/PID/cgroup and /proc/self/mountinfo.
func locate(member, mounts string) []cgroup {
	_, path, ok := strings.Cut("\n"+member, "\n0::")
	path, _, _ = strings.Cut(path, "\n")
	if !ok || slices.Contains(strings.Split(path, "/"), "..") { // outside this cgroup namespace
		return nil
	}
	var found []cgroup
	for _, m := range host.Mounts(mounts) {
		if m.Type != "cgroup2" {
			continue
		}
		if below, ok := strings.CutPrefix(path+"/", strings.TrimSuffix(m.Root, "/")+"/"); ok {
			found = append(found, cgroup(filepath.Join(m.Point, below)))
		}
	}
	return found
}

func (c cgroup) write(file, value string) error {
	f, err := os.OpenFile(c.file(file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// take moves a process into the cgroup. The kernel accepts only a PID for that, so the process is checked just before.
func (c cgroup) take(p Process) error {
	if _, err := p.stat(); err != nil {
		return fmt.Errorf("process %d: %w", p.PID, err)
	}
	return c.write("cgroup.procs", strconv.Itoa(p.PID))
}

// makeFor creates the cgroup, and lets a user start processes in it. The user cannot change its limits or create others in it.
func (c cgroup) makeFor(uid int) error {
	if err := os.Mkdir(string(c), 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := os.Chmod(string(c), 0o755); err != nil { // the umask may have removed some
		return err
	}
	if c.is(jobPrefix) { // for the guard of a lease, which cannot signal what runs under sudo
		_ = os.Chown(c.file("cgroup.kill"), uid, -1) // it exists since Linux 5.14
	}
	return os.Chown(c.file("cgroup.procs"), uid, -1)
}

// populated reports whether the cgroup or one below it has a process. Unknown counts as yes.
func (c cgroup) populated() bool {
	text, err := os.ReadFile(c.file("cgroup.events"))
	if isRemoved(err) {
		return false
	}
	return !strings.Contains(string(text), "populated 0")
}

// isRemoved reports whether an error says that a cgroup does not exist.
func isRemoved(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENODEV)
}

// children returns the cgroups directly below c. After an error there may be more.
func (c cgroup) children() (all []cgroup, err error) {
	entries, err := os.ReadDir(string(c))
	for _, e := range entries {
		if e.IsDir() {
			all = append(all, c.child(e.Name()))
		}
	}
	if isRemoved(err) {
		return nil, nil
	}
	return all, err
}

// own returns the PIDs in the cgroup itself. A process outside the caller's PID namespace is listed as 0.
func (c cgroup) own() ([]int, error) {
	text, err := os.ReadFile(c.file("cgroup.procs"))
	if isRemoved(err) || errors.Is(err, syscall.EOPNOTSUPP) { // a threaded cgroup has none: its parent lists them
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return numbers(strings.Fields(string(text))), nil
}

// pids returns the PIDs in the cgroup and below it.
func (c cgroup) pids(missed *gaps) []int {
	all, err := c.own()
	missed.note(err)
	below, err := c.children()
	missed.note(err)
	for _, child := range below {
		all = append(all, child.pids(missed)...)
	}
	return all
}

// members returns the living processes of a populated cgroup.
func (c cgroup) members(missed *gaps) members {
	inside := members{}
	for _, pid := range c.pids(missed) {
		if s, err := readStat(pid); err == nil && !s.exited {
			inside[pid] = s
		} else {
			missed.note(err)
			missed.some = true // it may have forked
		}
	}
	missed.some = missed.some || len(inside) == 0
	return inside
}

// dissolve moves the processes of the cgroup to its parent, and removes it. It fails while a nested job, or a populated cgroup
// that the job has made, is below it.
func (c cgroup) dissolve() error {
	err := os.Remove(string(c))
	for try := 0; try < 3 && errors.Is(err, syscall.EBUSY); try++ { // they may fork meanwhile
		pids, _ := c.own() // if some stay, the removal fails
		for _, pid := range pids {
			if s, err := readStat(pid); err == nil {
				_ = c.parent().take(s.Process)
			}
		}
		c.removeForeign()
		err = os.Remove(string(c))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// removeForeign removes the empty cgroups that the processes of a job have made below c.
func (c cgroup) removeForeign() {
	below, _ := c.children() // the next attempt finds the others
	for _, child := range below {
		if !child.isOurs() {
			child.removeForeign()
			_ = os.Remove(string(child))
		}
	}
}

// remove dissolves the cgroup of a job, and that of its application if this was the last job there.
func (c cgroup) remove() error {
	err := c.dissolve()
	for app := c.parent(); err == nil && app.is(appPrefix); app = app.parent() {
		if below, err := app.children(); err != nil || len(below) > 0 {
			return err
		}
		err = app.dissolve()
	}
	return err
}

// removeStale removes empty cgroups of jobs below c that are too old for a command that is about to start. They are left when a
// node daemon loses its run directory.
func (c cgroup) removeStale() {
	below, _ := c.children() // the next attempt finds the others
	for _, child := range below {
		if !child.isOurs() {
			continue
		}
		if info, err := os.Stat(string(child)); err == nil && time.Since(info.ModTime()) > startTimeout {
			child.removeStale()
			_ = os.Remove(string(child)) // fails unless it is empty
		}
	}
}

// cgroupName returns the name of the job's cgroup. The jobs of one parent have the same members, and share theirs: nested ones would
// pile up while its locks overlap.
func (j *Job) cgroupName() string {
	if j.OfParent {
		return fmt.Sprintf("%sof-%d-%d", jobPrefix, j.Root.PID, j.Root.Started)
	}
	return jobPrefix + j.ID
}

// place makes the cgroup of a job below that of its owner. A command that already runs is moved into it.
// After an error j.Cgroup may name a cgroup that remains to be removed.
func (j *Job) place(save func() error) error {
	home, err := cgroupOf(cmp.Or(j.Root, j.Owner))
	if err != nil {
		return err
	}
	needsApp := j.Root == Process{} && j.UID != 0 && !ownedBy(home.file("cgroup.procs"), j.UID)
	if needsApp {
		home = home.child(fmt.Sprintf("%s%d-%d", appPrefix, j.Owner.PID, j.Owner.Started))
	}
	c := home.child(j.cgroupName())
	if filepath.Base(string(home)) == j.cgroupName() { // another lock of the same parent has made it
		c = home
	}
	j.Cgroup = string(c)
	if err := save(); err != nil { // first, so that the next node daemon can clean up
		return err
	}
	if needsApp {
		if err := home.makeFor(j.UID); err != nil {
			return err
		}
	}
	switch err := c.makeFor(j.UID); {
	case err != nil:
		return err
	case c == home: // even a move to the same cgroup waits for the kernel
		return nil
	case j.OfParent:
		return c.takeTree(j.Root)
	case j.Root == j.Owner:
		return c.take(j.Owner)
	case needsApp:
		return home.take(j.Owner)
	}
	return nil
}
