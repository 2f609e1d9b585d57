//go:build e2e

package noded

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// detachedWorker leaves a process that has no session, stream, descriptor, variable or parent of its job.
const detachedWorker = `setsid -f env -i bash -c 'echo worker $$; for fd in /proc/$$/fd/*; do eval "exec ${fd##*/}>&-"; done; exec sleep 1000'`

func TestJob_DetachedWorkerKeepsTheLockAndIsNamedOnce(t *testing.T) {
	for name, flags := range map[string][]string{"command": nil, "child of the tool": {"--max-time", "1h"}} {
		t.Run(name, func(t *testing.T) {
			needCgroups(t)
			f := newFarm(t, 1, "n1", "n2")
			job := f.run("n1", detachedWorker+"; read x", flags...)
			worker := job.readsPID(t, "worker")
			job.say(t, "")
			job.Exits(0)
			advice := fmt.Sprintf("has finished, but sleep[%d] keeps the lock", worker)
			if strings.Count(said(job), advice) != 1 || !strings.Contains(said(job), "--command-only") {
				t.Errorf("its standard error has %q", job.Log)
			}
			f.wantTaken(t, "n2")
			f.orderEnd(0)
			if f.awaitFree(); host.IsRunning(worker) {
				t.Error("the worker runs on after its lock has moved")
			}

			job = f.run("n1", detachedWorker, append(flags, "--command-only")...)
			worker = job.readsPID(t, "worker")
			job.Exits(0)
			if f.awaitFree(); !host.IsRunning(worker) || said(job) != "" {
				t.Errorf("with --command-only the worker has ended, or the job is told %q", job.Log)
			}
			f.Must(syscall.Kill(worker, syscall.SIGKILL))
		})
	}
}

// newInstalledFarm returns a cluster that is not for development. Its node daemons have not started.
func newInstalledFarm(t *testing.T) *farm {
	t.Helper()
	t.Parallel()
	f := &farm{t: t, procs: map[string]*command{}, Cluster: testbed.NewCluster(t, localcluster.Config{
		Name: "farm", Servers: []string{"lk1"}, Nodes: []string{"n1", "n2"}, TLS: true,
	})}
	f.StartServer("lk1")
	return f
}

func TestJob_HasACgroupOrIsRejected(t *testing.T) {
	cgroup := makeCgroup(t)
	f := newInstalledFarm(t).startNodes()
	run := func() *command {
		return f.start("run", []string{f.socket("n1"), "CGROUP=" + cgroup}, "sh", "-c", `echo $$ >"$CGROUP/cgroup.procs" && exec gulm_tool run -- grep gulm-job- /proc/self/cgroup`)
	}
	run().Exits(0)
	f.wantNoJobs(cgroup)
	f.Must(os.WriteFile(filepath.Join(cgroup, "cgroup.max.descendants"), []byte("0"), 0))
	if p := run(); p.ends(t) != runcmd.ExitFailed || !strings.Contains(said(p), "cannot create a cgroup") || !strings.Contains(said(p), "run gulm_noded as root") {
		t.Errorf("%v: %s", p.ProcessState, p.Log)
	}
	f.run("n2", "true", "--lock", "grep", "--wait", "0").Exits(0)
}

func TestCheck_FindsReadOnlyCgroups(t *testing.T) {
	makeCgroup(t)
	f := newInstalledFarm(t)
	for mode, warns := range map[string]bool{"ro": true, "rw": false} {
		script := `for dir in $(findmnt -n -t cgroup2 -o TARGET); do mount -o remount,bind,$0 "$dir"; done; exec "$@"`
		check := f.Machine("n1").NodeCommand("--check")
		cmd := exec.Command(proctest.Need(t, "unshare"), slices.Concat([]string{"--mount", "sh", "-ec", script, mode, check.Path}, check.Args[1:])...)
		cmd.Env = check.Env
		if out, _ := cmd.CombinedOutput(); strings.Contains(string(out), "read-only") != warns || !strings.Contains(string(out), "node n1") {
			t.Errorf("%s: %s", mode, out)
		}
	}
}

func TestJob_HasACgroupWithoutAMountOfTheHost(t *testing.T) {
	makeCgroup(t)
	proctest.Need(t, "unshare")
	f := newInstalledFarm(t)
	const unmounted = `umount -a -l -t cgroup2 && exec "$@"`
	f.start("n1", nil, "unshare", append([]string{"-m", "sh", "-c", unmounted, "sh"}, f.Machine("n1").NodeCommand().Args...)...)
	f.awaitNode("n1")
	f.run("n1", "grep gulm-job- /proc/self/cgroup").Exits(0)
	f.run("n1", "true", "--lockspace", "leased", "--lease", "1h").Exits(0)
	cgroupOf := func(pid int) string {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
		f.Must(err)
		return string(text)
	}
	if guard := cgroupOf(f.awaitGuard()); guard == cgroupOf(f.procs["n1"].Process.Pid) || !strings.Contains(guard, "/gulm_guard\n") {
		t.Errorf("the guard is in %s", guard)
	}
}

// A service that stops its workers itself, and needs longer for that than the grace period of a deadline.
func TestEndJob_StopsInOrder(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	const worker = `sh -c 'trap "echo worker asked; exit" TERM; echo held; while :; do sleep 0.1; done' 2>/dev/null & `
	job := f.run("n1", worker+`trap 'echo asked' TERM; until read x; do :; done; echo saved`)
	job.reads(t, "held")
	f.orderEnd(0)
	job.reads(t, "asked")
	job.silent(t, proctest.Size(time.Second, 12*time.Second))
	f.wantTaken(t, "n2")
	job.say(t, "")
	job.reads(t, "saved")
	job.reads(t, "worker asked")
	if f.awaitFree(); !strings.Contains(said(job), "stopping the job") || strings.Contains(said(job), "killing") {
		t.Errorf("its standard error has %q", job.Log)
	}
}

func TestEndJob_NowHastensAnOrderAndTellsOfTheKill(t *testing.T) {
	f := newFarm(t, 1, "n1")
	job := f.run("n1", `trap 'echo asked' TERM; echo held; until read x; do :; done`)
	job.reads(t, "held")
	token := f.orderEnd(0)
	job.reads(t, "asked")
	f.endsNow = true
	var err error
	f.eventually("the end of the job", func() bool {
		_, err = f.askEndJob(token, false)
		return errors.Is(err, gulmerr.ErrNotPending)
	})
	if answer, _ := errors.AsType[*gulmerr.Error](err); answer.Meta[gulmerr.MetaKilled] == "" {
		t.Errorf("the operator is not told of the kill: %v", err)
	}
	job.ends(t)
	for line := range job.lines {
		t.Errorf("it writes %q", line)
	}
	if fmt.Sprint(job.ProcessState) != "signal: killed" || !strings.Contains(said(job), "it has not stopped in time") {
		t.Errorf("%v: %s", job.ProcessState, job.Log)
	}
}

// The node daemon hears of each exit late, as on a busy machine.
func TestRun_HasReleasedItsLockWhenItReturns(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	noded := f.procs["n1"]
	for next, flags := range map[string][]string{"n1": nil, "n2": {"--max-time", "1h"}} {
		for range proctest.Size(5, 30) {
			job := f.run("n1", "echo held; read x", append(flags, "--wait", "0")...)
			job.reads(t, "held")
			noded.Signal(syscall.SIGSTOP)
			job.say(t, "")
			continued := make(chan struct{})
			time.AfterFunc(200*time.Millisecond, func() {
				noded.Signal(syscall.SIGCONT)
				close(continued)
			})
			f.eventually("the exit", func() bool { return !host.IsRunning(job.Process.Pid) })
			f.run(next, "true", "--wait", "0", "--max-time", "1h").Exits(0)
			<-continued
		}
	}
}

func TestRun_ReturnsWithoutQuorum(t *testing.T) {
	f := newFarm(t, 1, "n1")
	job := f.run("n1", "echo held; read x", "--max-time", "1h")
	job.reads(t, "held")
	f.Kill("lk1")
	job.say(t, "")
	job.Exits(0)
}

func TestLease_EndsAProgramWhoseFunctionHasNotReturned(t *testing.T) {
	faults := map[string]func(*farm){"outage": func(f *farm) { f.Kill("lk1") }, "stopped": daemonFaults["stopped"], "killed": daemonFaults["killed"]}
	for fault, harm := range faults {
		for _, how := range []string{"deaf", "exec", "obedient"} {
			t.Run(fault+"/"+how, func(t *testing.T) {
				f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 8")
				program := f.start("runner", []string{f.socket("n1")}, "runner", how)
				if program.reads(t, "held"); how == "exec" {
					program.reads(t, "executed")
				}
				harm(f)
				if fault == "outage" {
					time.Sleep(10 * time.Second)
					f.StartServer("lk1")
				}
				f.awaitFree()
				if runs := host.IsRunning(program.Process.Pid); runs != (how == "obedient") {
					t.Errorf("the program runs after its lock has moved: %v\n%s", runs, program.Log)
				}
				if how == "obedient" && program.Log.String() != "" {
					t.Errorf("its standard error has %q", program.Log)
				}
			})
		}
	}
}

func TestLease_EndsAProgramWithManyLocks(t *testing.T) {
	locks := proctest.Size(50, 1000)
	turns := make(chan struct{}, proctest.Size(4, 1)) // at full size, two CPUs serve one case at a time
	for fault, harm := range leaseFaults {
		t.Run(fault, func(t *testing.T) {
			f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 13")
			turns <- struct{}{}
			defer func() { <-turns }()
			program := f.startHelper(fmt.Sprintf(`
import contextlib, resource, signal
resource.setrlimit(resource.RLIMIT_NOFILE, resource.getrlimit(resource.RLIMIT_NOFILE)[1:] * 2)
signal.signal(signal.SIGTERM, lambda *_: say("asked"))
with contextlib.ExitStack() as locks:
    locks.enter_context(gulm_lock("job"))
    for i in range(1, %d):
        locks.enter_context(gulm_lock(f"shard {i}"))
    say("held")
    while True:
        signal.pause()`, locks))
			program.reads(t, "held")
			harm(f)
			program.reads(t, "asked")
			if f.awaitFree(); host.IsRunning(program.Process.Pid) {
				t.Fatal("the program runs after its lock has moved")
			}
			for line := range program.lines {
				t.Errorf("it writes %q", line)
			}
		})
	}
}
