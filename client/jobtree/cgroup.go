package jobtree

import (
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

	"lock_gulmd/proto/proctext"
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
	member, err := os.ReadFile(procPath(p.PID, "cgroup"))
	if err != nil || !p.Alive() {
		return "", fmt.Errorf("the cgroup of process %d cannot be read", p.PID)
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return "", err
	}
	for _, c := range locate(string(member), string(mounts)) {
		if _, err := os.Stat(c.file("cgroup.controllers")); err == nil { // else another mount hides it
			return c, nil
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
	for _, m := range proctext.Mounts(mounts) {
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
	if !p.Alive() {
		return fmt.Errorf("process %d has exited", p.PID)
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
	return os.Chown(c.file("cgroup.procs"), uid, -1)
}

// populated reports whether the cgroup or one below it has a process. Unknown counts as yes.
func (c cgroup) populated() bool {
	text, err := os.ReadFile(c.file("cgroup.events"))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENODEV) {
		return false
	}
	return !strings.Contains(string(text), "populated 0")
}

func (c cgroup) children() []cgroup {
	entries, _ := os.ReadDir(string(c))
	var all []cgroup
	for _, e := range entries {
		if e.IsDir() {
			all = append(all, c.child(e.Name()))
		}
	}
	return all
}

// own returns the PIDs in the cgroup itself. A process outside the caller's PID namespace is listed as 0.
func (c cgroup) own() []int {
	text, _ := os.ReadFile(c.file("cgroup.procs")) // a threaded cgroup has none: its parent lists them
	return numbers(strings.Fields(string(text)))
}

// pids returns the PIDs in the cgroup and below it.
func (c cgroup) pids() []int {
	all := c.own()
	for _, child := range c.children() {
		all = append(all, child.pids()...)
	}
	return all
}

// dissolve moves the processes of the cgroup to its parent, and removes it. It fails while a nested job, or a populated cgroup
// that the job has made, is below it.
func (c cgroup) dissolve() error {
	err := os.Remove(string(c))
	for try := 0; try < 3 && errors.Is(err, syscall.EBUSY); try++ { // they may fork meanwhile
		for _, pid := range c.own() {
			if s, ok := readStat(pid); ok {
				_ = c.parent().take(s.Process) // if it stays, the removal fails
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
	for _, child := range c.children() {
		if !child.isOurs() {
			child.removeForeign()
			_ = os.Remove(string(child))
		}
	}
}

// remove dissolves the cgroup of a job, and that of its application if this was the last job there.
func (c cgroup) remove() error {
	err := c.dissolve()
	for app := c.parent(); err == nil && app.is(appPrefix) && len(app.children()) == 0; app = app.parent() {
		err = app.dissolve()
	}
	return err
}

// removeStale removes empty cgroups of jobs below c that are too old for a command that is about to start. They are left when a
// node daemon loses its run directory.
func (c cgroup) removeStale() {
	for _, child := range c.children() {
		if !child.isOurs() {
			continue
		}
		if info, err := os.Stat(string(child)); err == nil && time.Since(info.ModTime()) > startTimeout {
			child.removeStale()
			_ = os.Remove(string(child)) // fails unless it is empty
		}
	}
}

// place makes the cgroup of a job below that of its owner. An owner that becomes the command is moved into it.
// After an error j.Cgroup may name a cgroup that remains to be removed.
func (j *Job) place(save func() error) error {
	home, err := cgroupOf(j.Owner)
	if err != nil {
		return err
	}
	needsApp := j.Root != j.Owner && j.UID != 0 && !ownedBy(home.file("cgroup.procs"), j.UID)
	if needsApp {
		home = home.child(fmt.Sprintf("%s%d-%d", appPrefix, j.Owner.PID, j.Owner.Started))
	}
	c := home.child(jobPrefix + j.ID)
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
	case j.Root == j.Owner:
		return c.take(j.Owner)
	case needsApp:
		return home.take(j.Owner)
	}
	return nil
}
