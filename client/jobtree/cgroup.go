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

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/host"
)

// Prefixes of the names of the cgroups that this package makes.
const (
	jobPrefix = "gulm-job-"
	// appPrefix: a process can start a child in another cgroup only if it may write to their common ancestor. An unprivileged
	// application therefore stays in such a cgroup, which is its own, for as long as it has jobs below it. So does one that cannot
	// start children in a cgroup at all; see Tree.Gather.
	appPrefix = "gulm-app-"
)

// staleAge is longer than a command may take to start in its cgroup.
const staleAge = 2 * time.Minute

// ErrUnmounted says that the caller sees no cgroup2 file system with the cgroup of a process.
var ErrUnmounted = errors.New("no cgroup2 file system with its cgroup is mounted")

// cgroup is the directory of a cgroup v2. One that does not exist has no processes.
type cgroup string

func (c cgroup) file(name string) string  { return filepath.Join(string(c), name) }
func (c cgroup) child(name string) cgroup { return cgroup(c.file(name)) }
func (c cgroup) parent() cgroup           { return cgroup(filepath.Dir(string(c))) }
func (c cgroup) is(prefix string) bool    { return strings.HasPrefix(filepath.Base(string(c)), prefix) }
func (c cgroup) isOurs() bool             { return c.is(jobPrefix) || c.is(appPrefix) }

func (c cgroup) isWithin(outer cgroup) bool {
	return strings.HasPrefix(string(c)+"/", string(outer)+"/")
}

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
	return "", fmt.Errorf("process %d: %w", p.PID, ErrUnmounted)
}

// AreCgroupsReadOnly reports whether the caller's cgroup is mounted read-only, as in most containers.
func AreCgroupsReadOnly() bool {
	self, _ := Self() // cgroupOf fails too then
	c, err := cgroupOf(self)
	return err == nil && errors.Is(unix.Access(string(c), unix.W_OK), unix.EROFS)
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
	if c.is(jobPrefix) { // the library cannot signal what runs under sudo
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
		if info, err := os.Stat(string(child)); err == nil && time.Since(info.ModTime()) > staleAge {
			child.removeStale()
			_ = os.Remove(string(child)) // fails unless it is empty
		}
	}
}
