package jobtree

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig starts jobs that the test process owns.
type rig struct {
	t    *testing.T
	self Process
	work string
	// hasCgroups: start gives each job one.
	hasCgroups bool
}

func newRig(t *testing.T, hasCgroups bool) *rig {
	t.Helper()
	proctest.Need(t, "setsid")
	self, err := Self()
	must(t, err)
	return &rig{t, self, t.TempDir(), hasCgroups}
}

// inBothModes runs a test without cgroups, and in the end-to-end tier with them.
func inBothModes(t *testing.T, test func(*rig)) {
	t.Helper()
	t.Run("descent", func(t *testing.T) { test(newRig(t, false)) })
	if proctest.EndToEnd {
		t.Run("cgroup", func(t *testing.T) { test(newRig(t, true)) })
	}
}

// place gives a tree a cgroup, which ends with the test, and returns the job's ID.
func (r *rig) place(tree *Tree, p Placement) string {
	r.t.Helper()
	p.ID, p.Record = rand.Text(), func() error { return nil }
	err := tree.Place(p)
	r.t.Cleanup(func() {
		must(r.t, tree.KillAndWait())
		// The kernel does not move a process that is exiting, and keeps its cgroup meanwhile. The node daemon repeats this too.
		proctest.Eventually(r.t, func() string {
			if err := tree.Unplace(); err != nil {
				return err.Error()
			}
			return ""
		})
	})
	if err != nil {
		tree.Cgroup = ""
		proctest.Missing(r.t, "a writable cgroup2: %v", err)
	}
	return p.ID
}

// run starts a script that is no job.
func (r *rig) run(script string, attr *syscall.SysProcAttr) Process {
	r.t.Helper()
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir, cmd.SysProcAttr = r.work, attr
	return startChild(r.t, cmd)
}

// start starts a script as a job.
func (r *rig) start(script string) *Tree {
	r.t.Helper()
	tree := &Tree{}
	var attr *syscall.SysProcAttr
	if r.hasCgroups {
		dir, err := tree.OpenCgroup(r.self, r.place(tree, Placement{Owner: r.self, UID: os.Geteuid(), StartsInside: true}))
		must(r.t, err)
		defer dir.Close()
		attr = StartIn(dir, nil)
	}
	must(r.t, tree.Started(r.self, r.run(script, attr).PID))
	return tree
}

// sleeper returns a command that writes its PID to a file, and sleeps.
func sleeper(name string) string {
	return "sh -c 'echo $$ >" + name + ".new; mv " + name + ".new " + name + "; exec sleep 1000'"
}

// process returns a sleeper, which ends with the test.
func (r *rig) process(name string) (p Process) {
	r.t.Helper()
	proctest.Eventually(r.t, func() string {
		text, _ := os.ReadFile(filepath.Join(r.work, name))
		pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
		s, _ := readStat(pid)
		if p = s.Process; s.Name != "sleep" {
			return name + " does not sleep"
		}
		return ""
	})
	r.t.Cleanup(func() { _ = p.Signal(syscall.SIGKILL) })
	return p
}

func (r *rig) wantMembers(tree *Tree, want ...Process) {
	r.t.Helper()
	proctest.Eventually(r.t, func() string {
		s := tree.Survey()
		if s.IsEmpty() && len(want) > 0 {
			r.t.Fatalf("the tree is empty, although %v run", want)
		}
		if !s.IsComplete || !slices.Equal(s.Processes(), byPID(want)) {
			return fmt.Sprintf("%+v, want %v", s, want)
		}
		return ""
	})
}

func (r *rig) includes(tree *Tree, p Process) bool {
	r.t.Helper()
	lineage, err := LineageOf(p)
	must(r.t, err)
	return tree.Includes(lineage)
}

// startChild starts a process that ends with the test, and is not reaped before.
func startChild(t *testing.T, cmd *exec.Cmd) Process {
	t.Helper()
	must(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	s, err := readStat(cmd.Process.Pid)
	must(t, err)
	return s.Process
}

// startSleep starts a child with some open files.
func startSleep(t *testing.T, files ...*os.File) Process {
	t.Helper()
	cmd := exec.Command("sleep", "600")
	cmd.ExtraFiles = files
	return startChild(t, cmd)
}

func end(t *testing.T, p Process) {
	t.Helper()
	_ = p.Signal(syscall.SIGKILL)
	awaitExit(t, []Process{p})
}

func awaitExit(t *testing.T, all []Process) {
	t.Helper()
	proctest.Eventually(t, func() string {
		if slices.ContainsFunc(all, Process.Alive) {
			return "a process is alive"
		}
		return ""
	})
}

// fakeCgroup returns a plain directory that has processes and further files.
func fakeCgroup(t *testing.T, files map[string]string, inside ...Process) cgroup {
	t.Helper()
	c := cgroup(t.TempDir())
	procs := ""
	for _, p := range inside {
		procs += fmt.Sprintln(p.PID)
	}
	for _, all := range []map[string]string{{"cgroup.events": "populated 1", "cgroup.procs": procs, "cgroup.kill": ""}, files} {
		for name, text := range all {
			must(t, os.WriteFile(c.file(name), []byte(text), 0o600))
		}
	}
	return c
}
