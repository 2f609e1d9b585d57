//go:build e2e

package noded

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// guards returns the living guards that the node daemon of n1 has started.
func (f *farm) guards() (all []jobtree.Process) {
	children, _ := jobtree.Children(f.procs["n1"].Process.Pid)
	for _, pid := range children {
		guard, err := proc.Find(pid, 0)
		if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); err == nil && string(name) == "gulm_guard\n" && host.IsRunning(pid) {
			all = append(all, guard.InJob())
		}
	}
	return all
}

// awaitGuard returns the guard of n1 once that is ready.
func (f *farm) awaitGuard() (pid int) {
	f.t.Helper()
	f.eventually("a guard", func() bool {
		link, _ := os.Readlink(filepath.Join(f.runDir("n1"), "guard"))
		pid, _ = strconv.Atoi(strings.Split(link, "-")[0])
		return pid != 0 && host.IsRunning(pid)
	})
	return pid
}

func TestGuard_IsReplacedEachTime(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 13")
	const stubborn = `trap "" TERM; sleep 1000 >&- 2>&- & echo child $!; read x`
	job, finished, c := f.run("n1", stubborn), f.run("n1", stubborn, "--lock", "finished"), f.lockedCaller("--lock", "caller")
	survivors := map[string]int{"job": job.readsPID(t, "child"), "finished": finished.readsPID(t, "child"), "caller": c.startChild()}
	for _, s := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP, syscall.SIGKILL} {
		guard := f.awaitGuard()
		f.Must(syscall.Kill(guard, s))
		f.eventually("the end of the guard", func() bool { return !host.IsRunning(guard) })
	}
	earlier := f.awaitGuard()
	f.procs["n1"].End(syscall.SIGKILL)
	f.startNode("n1")
	f.eventually("the end of the earlier daemon's guard", func() bool { return !host.IsRunning(earlier) })
	guard := f.awaitGuard()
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
	f.eventually("the exit of the guard", func() bool { return !host.IsRunning(guard) })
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

func TestGuard_KillsWhatTheCallerCannotExamine(t *testing.T) {
	const (
		otherGroup = `setpriv --regid 1 --clear-groups sh -c 'echo child $$; exec sleep 1000'`
		otherUser  = `setpriv --reuid 1 sh -c 'echo child $$; exec sleep 1000'`
		daemon     = `(setsid bash -c 'for fd in /proc/$$/fd/*; do eval "exec ${fd##*/}>&-"; done; exec sleep 1000' &); `
	)
	for name, c := range map[string]struct{ hidepid, script string }{
		"hidden command":               {"ptraceable", "exec " + otherGroup},
		"hidden orphan":                {"ptraceable", "(" + otherGroup + " &); read x"},
		"another user beside a daemon": {"off", daemon + otherUser + " & wait"},
	} {
		t.Run(name, func(t *testing.T) {
			cgroup := makeCgroup(t)
			f := newServersWith(t, steadyExpiry, 1, "n1", "n2").startNodes()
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

func TestGuard_KillsTheInitOfAContainer(t *testing.T) {
	if out, err := exec.Command("unshare", "-pf", "--mount-proc", "true").CombinedOutput(); err != nil {
		proctest.Missing(t, "a PID namespace: %v: %s", err, out)
	}
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 13")
	const caller = `coproc C { exec gulm_tool run --coprocess --lock job; }; read -u ${C[0]} line && echo "$line"; read x`
	container := f.start("container", []string{f.socket("n1")}, "unshare", "-pf", "--mount-proc", "bash", "-c", caller)
	container.reads(t, "locked ")
	init, err := jobtree.Children(container.Process.Pid)
	f.Must(err)
	f.procs["n1"].End(syscall.SIGKILL)
	if f.awaitFree(); host.IsRunning(init[0]) {
		t.Error("it is alive after its lock has moved")
	}
}
