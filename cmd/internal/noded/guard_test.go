//go:build e2e

package noded

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// daemonFaults keep the node daemon of n1 from ending its jobs.
var daemonFaults = map[string]func(f *farm){
	"stopped": func(f *farm) { f.procs["n1"].Signal(syscall.SIGSTOP) },
	"killed":  func(f *farm) { f.procs["n1"].End(syscall.SIGKILL) },
	"out of descriptors": func(f *farm) {
		f.limitFiles(0)
		f.Kill("lk1") // the daemon cannot connect again
		f.StartServer("lk1")
	},
}

// A process that has exited writes no more, so the next holder of the first lock to move looks for survivors of all jobs.
func TestLease_EndsWithoutTheDaemon(t *testing.T) {
	jobs := proctest.Size(6, 100)
	// At full size the cases take turns: on two CPUs, the jobs of all six keep a daemon from answering within a command's time limit.
	turns := make(chan struct{}, proctest.Size(6, 1))
	for fault, breakDaemon := range daemonFaults {
		for tracking, subgroups := range map[string]string{"cgroup": "max", "fallback": "0"} {
			t.Run(fault+"/"+tracking, func(t *testing.T) {
				cgroup := makeCgroup(t)
				const lease = 13 * time.Second
				f := newServersWith(t, steadyExpiry, 1, "n1", "n2").startNodes()
				turns <- struct{}{}
				defer func() { <-turns }()
				f.Must(os.WriteFile(filepath.Join(cgroup, "cgroup.max.descendants"), []byte(subgroups), 0))
				defer func() { _ = os.WriteFile(filepath.Join(cgroup, "cgroup.kill"), []byte("1"), 0) }() // the cleanup waits for survivors
				all, pids := f.startStubbornJobs(jobs, cgroup, lease)
				next := f.run("n2", "echo held", "--lockspace", "leased", "--lease", lease.String(), "--lock", "shard-0", "--verbose")
				f.WaitLog(next.Command, "waiting")

				breakDaemon(f)
				next.reads(t, "held")
				if alive := slices.DeleteFunc(pids, func(pid int) bool { return !host.IsRunning(pid) }); len(alive) > 0 {
					t.Fatalf("%d of %d jobs are alive after their locks have moved", len(alive), jobs)
				}
				for _, job := range all {
					if job.ends(t) == 0 || !strings.Contains(job.Log.String(), "killing the job under lock") {
						t.Fatalf("%v: %s", job.ProcessState, job.Log)
					}
				}
			})
		}
	}
}

// Each job has lost the gulm_tool that its user has started, or is not found through that.
func TestLease_EndsWithoutTheDaemonAndTheParent(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 13")
	const stubborn = `trap "" TERM; sleep 1000 >&- 2>&- & echo child $!; `
	const secondLock = `coproc D { exec gulm_tool run --coprocess --lock second; }; read -u ${D[0]} line; echo "$line"`
	survivors := map[string]int{}
	start := func(name, script string, flags ...string) *command {
		p := f.run("n1", script, append(flags, "--lock", name)...)
		survivors[name] = p.readsPID(t, "child")
		return p
	}
	start("finished command", stubborn).Exits(0)
	start("killed parent", stubborn+"wait").End(syscall.SIGKILL)
	start("stopped parent", stubborn+"wait").Signal(syscall.SIGSTOP)
	unguarded := start("killed guard", `trap "" TERM; echo child $$; exec sleep 1000`)
	start("command only", `trap "" TERM; echo child $$; exec sleep 1000`, "--command-only")
	for name, harm := range map[string]func(*shellCaller){
		"caller":           func(*shellCaller) {},
		"two locks":        func(c *shellCaller) { c.do(secondLock, "locked ") },
		"killed caller":    func(c *shellCaller) { c.End(syscall.SIGKILL) },
		"killed coprocess": func(c *shellCaller) { f.Must(syscall.Kill(c.tool, syscall.SIGKILL)) },
	} {
		c := f.lockedCaller("--lock", name)
		survivors[name] = c.startChild()
		time.Sleep(time.Second) // children are found by polling
		harm(c)
	}
	f.Must(syscall.Kill(f.otherChild(unguarded.Process.Pid, survivors["killed guard"]), syscall.SIGKILL))
	daemon := f.run("n1", "sleep 1000 >&- 2>&- & echo daemon $!", "--lock", "daemon", "--command-only").readsPID(t, "daemon")
	defer func() { _ = syscall.Kill(daemon, syscall.SIGKILL) }()

	f.procs["n1"].End(syscall.SIGKILL)
	f.run("n2", "true", "--lock", "caller").Exits(0)
	for name, pid := range survivors {
		if host.IsRunning(pid) {
			t.Errorf("%s: the job is alive after its lock has moved", name)
			f.Must(syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	if !host.IsRunning(daemon) {
		t.Error("a process that keeps no lock was killed")
	}
}

func TestGuard_SparesAJobWhoseDaemonRestarts(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 13")
	job, c := f.run("n1", "echo held; read x"), f.lockedCaller("--lock", "other")
	job.reads(t, "held")
	for began := time.Now(); time.Since(began) < 14*time.Second; time.Sleep(3 * time.Second) {
		f.procs["n1"].End(syscall.SIGKILL)
		f.startNode("n1")
		f.awaitNode("n1")
	}
	c.do("release", "released 0")
	job.say(t, "")
	job.Exits(0)
}

func TestGuard_SendsNoSecondSIGTERM(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 20")
	job := f.run("n1", "trap 'echo asked' TERM; echo held; until read x; do :; done")
	job.reads(t, "held")
	f.Kill("lk1")
	job.reads(t, "asked")
	f.procs["n1"].End(syscall.SIGKILL)
	job.ends(t)
	for line := range job.lines {
		t.Errorf("it writes %q", line)
	}
	if got := fmt.Sprint(job.ProcessState); got != "signal: killed" || strings.Count(job.Log.String(), "killing") != 1 {
		t.Errorf("%s: %s", got, job.Log)
	}
}

func TestGuard_KillIsReportedAndEndsTheHold(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 20")
	job := f.run("n1", "trap 'exit 0' TERM; echo held; sleep 1000 & wait", "--min-hold", "1h")
	job.reads(t, "held")
	f.procs["n1"].End(syscall.SIGKILL)
	job.Exits(runcmd.ExitKilled)
	f.WaitLog(f.startNode("n1").Command, `"job is killed" reason="no node daemon`)
	f.awaitFree()
}

// Leased jobs outlast an upgrade and a rollback of their node daemon, and keep their guards.
func TestGuard_BesideTheDaemonOfTheLatestRelease(t *testing.T) {
	proctest.Long(t)
	old := filepath.Join(t.TempDir(), "gulm_noded")
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-buildvcs=false", "-o", old, "./cmd/gulm_noded")
	build.Dir = proctest.LatestRelease(t, "../../..").Source(t, t.TempDir())
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 13")
	restart := func(binary string) {
		f.procs["n1"].End(syscall.SIGKILL)
		f.start("n1", nil, binary, f.Machine("n1").NodeCommand().Args[1:]...)
		f.awaitNode("n1")
	}
	const graceful = "trap 'exit 0' TERM; echo held; sleep 1000 & wait"
	before := f.run("n1", graceful, "--lock", "before")
	before.reads(t, "held")
	restart(old)
	f.run("n1", graceful, "--max-time", "2s").Exits(runcmd.ExitKilled)
	during := f.run("n1", graceful, "--lock", "during")
	during.reads(t, "held")
	restart("gulm_noded")
	during.silent(t, 14*time.Second)
	restart(old)
	before.silent(t, time.Second)

	f.procs["n1"].Signal(syscall.SIGSTOP)
	before.Exits(runcmd.ExitKilled)
	during.Exits(runcmd.ExitKilled)
}
