//go:build e2e

package noded

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// awaitGuard returns the living guard among the children of a process.
func (f *farm) awaitGuard(parent int) (guard int) {
	f.t.Helper()
	f.eventually("a guard", func() bool {
		all, _ := jobtree.Children(parent)
		for _, guard = range all {
			if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", guard)); string(name) == "gulm_guard\n" && host.IsRunning(guard) {
				return true
			}
		}
		return false
	})
	return guard
}

func (f *farm) killGuard(parent int) {
	f.t.Helper()
	guard := f.awaitGuard(parent)
	f.Must(syscall.Kill(guard, syscall.SIGKILL))
	f.eventually("the end of the guard", func() bool { return !host.IsRunning(guard) })
}

func TestGuard_IsReplacedEachTime(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 13")
	const stubborn = `trap "" TERM; sleep 1000 >&- 2>&- & echo child $!; read x`
	job, finished, c := f.run("n1", stubborn), f.run("n1", stubborn, "--lock", "finished"), f.lockedCaller("--lock", "caller")
	survivors := map[string]int{"job": job.readsPID(t, "child"), "finished": finished.readsPID(t, "child"), "caller": c.startChild()}
	for range 2 {
		f.killGuard(job.Process.Pid)
		f.killGuard(c.tool)
	}
	f.killGuard(finished.Process.Pid)
	finished.say(t, "")
	finished.Exits(0)

	f.procs["n1"].End(syscall.SIGKILL)
	f.awaitFree()
	for name, pid := range survivors {
		if host.IsRunning(pid) {
			t.Errorf("%s is alive after its lock has moved", name)
			f.Must(syscall.Kill(pid, syscall.SIGKILL))
		}
	}
}

// runUnprivileged starts a leased job in a cgroup. Its gulm_tool can neither examine the processes of other users and groups, nor signal
// those of other users.
func (f *farm) runUnprivileged(cgroup, hidepid, script string) *command {
	t := f.t
	t.Helper()
	const confine = `echo $$ >"$CGROUP/cgroup.procs" && mount -t proc -o hidepid=$HIDEPID proc /proc && exec setpriv --bounding-set -sys_ptrace,-kill "$@"`
	proctest.Need(t, "setpriv")
	if out, err := exec.Command("unshare", "-m", "mount", "-t", "proc", "-o", "hidepid=ptraceable", "proc", "/proc").CombinedOutput(); err != nil {
		proctest.Missing(t, "a /proc of its own: %v: %s", err, out)
	}
	return f.start("run", []string{f.socket("n1"), "CGROUP=" + cgroup, "HIDEPID=" + hidepid}, "unshare", "-m", "sh", "-c", confine, "sh",
		"gulm_tool", "run", "--lockspace", "leased", "--lease", "13s", "--lock", "job", "--", "sh", "-c", script)
}

func TestGuard_KillsWhatItCannotExamine(t *testing.T) {
	const (
		otherGroup = `setpriv --regid 1 --clear-groups sh -c 'echo child $$; exec sleep 1000'`
		otherUser  = `setpriv --reuid 1 sh -c 'echo child $$; exec sleep 1000'`
		daemon     = `(setsid bash -c 'for fd in /proc/$$/fd/*; do eval "exec ${fd##*/}>&-"; done; exec sleep 1000' &); `
	)
	for name, c := range map[string]struct{ subgroups, hidepid, script string }{
		"hidden command":               {"0", "ptraceable", "exec " + otherGroup},
		"hidden child":                 {"0", "ptraceable", otherGroup + " & wait"},
		"hidden orphan":                {"0", "ptraceable", "(" + otherGroup + " &); read x"},
		"another user beside a daemon": {"max", "off", daemon + otherUser + " & wait"},
		"the same hidden":              {"max", "ptraceable", daemon + otherUser + " & wait"},
	} {
		t.Run(name, func(t *testing.T) {
			cgroup := makeCgroup(t)
			f := newServersWith(t, steadyExpiry, 1, "n1", "n2").startNodes()
			f.Must(os.WriteFile(filepath.Join(cgroup, "cgroup.max.descendants"), []byte(c.subgroups), 0))
			defer func() { _ = os.WriteFile(filepath.Join(cgroup, "cgroup.kill"), []byte("1"), 0) }() // the cleanup waits for survivors
			child := f.runUnprivileged(cgroup, c.hidepid, `trap "" TERM; `+c.script).readsPID(t, "child")
			f.procs["n1"].End(syscall.SIGKILL)
			f.run("n2", "true", "--lockspace", "leased", "--lease", "13s").Exits(0)
			if host.IsRunning(child) {
				t.Error("the job is alive after its lock has moved")
			}
		})
	}
}

func TestGuard_EndsWithTheSessionBesideADaemonThatItCannotExamine(t *testing.T) {
	cgroup := makeCgroup(t)
	f := newServersWith(t, steadyExpiry, 1, "n1").startNodes()
	f.Must(os.WriteFile(filepath.Join(cgroup, "cgroup.max.descendants"), []byte("0"), 0))
	defer func() { _ = os.WriteFile(filepath.Join(cgroup, "cgroup.kill"), []byte("1"), 0) }()
	job := f.runUnprivileged(cgroup, "off", `setsid setpriv --regid 1 --clear-groups `+
		`bash -c 'echo daemon $$; for fd in /proc/$$/fd/*; do eval "exec ${fd##*/}>&-"; done; exec sleep 1000' & read x`)
	daemon, guard := job.readsPID(t, "daemon"), f.awaitGuard(job.Process.Pid)
	job.say(t, "")
	job.Exits(0)
	f.eventually("the end of the guard", func() bool { return !host.IsRunning(guard) })
	if !host.IsRunning(daemon) {
		t.Error("the daemon was killed")
	}
}

func TestParent_StoppedBeyondTheMaxTimeReportsASuccess(t *testing.T) {
	f := newFarm(t, 1, "n1")
	p := f.run("n1", "kill -STOP $PPID; echo finished", "--max-time", "3s")
	p.reads(t, "finished")
	time.Sleep(3 * time.Second)
	p.Signal(syscall.SIGCONT)
	p.Exits(0)
}

func TestCoprocess_ReleaseCountsAfterTheCallersExit(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.lockedCaller()
	c.startChild()
	c.say(t, "kill -STOP $tool; echo release >&${C[1]}; exit")
	f.eventually("the exit of the caller", func() bool { return !host.IsRunning(c.Process.Pid) })
	f.Must(syscall.Kill(c.tool, syscall.SIGCONT))
	f.awaitFree()
}

// Each read of an input that is open only for writing fails.
func TestCoprocess_FailedReadReleasesNothing(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.start("caller", []string{f.socket("n1")}, "sh", "-c", "gulm_tool run --coprocess --lock job 0>/dev/null & read x")
	c.reads(t, "locked ")
	time.Sleep(time.Second)
	f.wantTaken(t, "n2")
	c.say(t, "")
	f.awaitFree()
}

func TestCoprocess_RefusesALeaseForTheInitOfAContainer(t *testing.T) {
	if out, err := exec.Command("unshare", "-pf", "--mount-proc", "true").CombinedOutput(); err != nil {
		proctest.Missing(t, "a PID namespace: %v: %s", err, out)
	}
	f := newLeasesFarm(t, longLease)
	const caller = `coproc C { exec gulm_tool run --coprocess --lock job; }; tool=$!; read -u ${C[0]} line && echo release >&${C[1]}; wait $tool`
	inContainer := func(args ...string) *command {
		return f.start("container", []string{f.socket("n1")}, "unshare", append([]string{"-pf", "--mount-proc"}, args...)...)
	}
	p := inContainer("bash", "-c", caller)
	if status := p.ends(t); status != runcmd.ExitFailed || !strings.Contains(said(p), "docker run --init") {
		t.Errorf("exit status %d: %s", status, p.Log)
	}
	inContainer("timeout", "1h", "bash", "-c", caller).Exits(0)
}
