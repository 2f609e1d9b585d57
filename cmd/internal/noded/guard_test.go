//go:build e2e

package noded

import (
	"fmt"
	"maps"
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

// leaseFaults let the leases of n1 run out, and leave only one of its node daemon and its guard to end the jobs.
var leaseFaults = map[string]func(f *farm){
	"daemon stopped": daemonFaults["stopped"],
	"daemon killed":  daemonFaults["killed"],
	"guard stopped":  func(f *farm) { f.loseGuardsInOutage(syscall.SIGSTOP) },
	"guard killed":   func(f *farm) { f.loseGuardsInOutage(syscall.SIGKILL) },
}

// loseGuardsInOutage stops the lock server for longer than a lease of 13 s, and signals every guard of n1 meanwhile.
func (f *farm) loseGuardsInOutage(s syscall.Signal) {
	f.Kill("lk1")
	for began := time.Now(); time.Since(began) < 13*time.Second; time.Sleep(20 * time.Millisecond) {
		for _, guard := range f.guards() {
			_ = guard.Signal(s) // it may have been replaced
			f.t.Cleanup(func() { _ = guard.Signal(syscall.SIGKILL) })
		}
	}
	f.StartServer("lk1")
}

// A process that has exited writes no more, so the next holder of the first lock to move looks for survivors of all jobs.
func TestLease_EndsWithoutTheDaemon(t *testing.T) {
	jobs := proctest.Size(6, 100)
	// At full size the cases take turns: on two CPUs, the jobs of all keep a daemon from answering within a command's time limit.
	turns := make(chan struct{}, proctest.Size(6, 1))
	faults := maps.Clone(leaseFaults)
	faults["out of descriptors"] = daemonFaults["out of descriptors"]
	for fault, harm := range faults {
		t.Run(fault, func(t *testing.T) {
			cgroup := makeCgroup(t)
			const lease = 13 * time.Second
			f := newServersWith(t, steadyExpiry, 1, "n1", "n2").startNodes()
			turns <- struct{}{}
			defer func() { <-turns }()
			defer func() { _ = os.WriteFile(filepath.Join(cgroup, "cgroup.kill"), []byte("1"), 0) }() // the cleanup waits for survivors
			all, pids := f.startStubbornJobs(jobs, cgroup, lease)
			if guards := f.guards(); len(guards) != 1 {
				t.Errorf("the node has the guards %v", guards)
			}

			harm(f)
			f.run("n2", "true", "--lockspace", "leased", "--lease", lease.String(), "--lock", "shard-0").Exits(0)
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

// Jobs that the latest release has started keep their locks and deadlines through an upgrade of their node daemon.
func TestGuard_TakesOverTheJobsOfTheLatestRelease(t *testing.T) {
	proctest.Long(t)
	old := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-buildvcs=false", "-o", old, "./cmd/gulm_noded", "./cmd/gulm_tool")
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
	runOld := func(lock string, flags ...string) *command {
		args := slices.Concat([]string{"run", "--lock", lock}, flags, []string{"--", "sh", "-c", "trap 'exit 0' TERM; echo held; sleep 1000 & wait"})
		job := f.start(lock, []string{f.socket("n1")}, filepath.Join(old, "gulm_tool"), args...)
		job.reads(t, "held")
		return job
	}
	restart(filepath.Join(old, "gulm_noded"))
	if p := f.run("n1", "true"); p.ends(t) != runcmd.ExitFailed || !strings.Contains(said(p), "restart") {
		t.Errorf("a leased job starts without a guard: %v: %s", p.ProcessState, p.Log)
	}
	before, limited := runOld("job"), runOld("limited", "--max-time", "8s")
	restart("gulm_noded")
	after := runOld("after")
	before.silent(t, 14*time.Second)
	limited.Exits(runcmd.ExitKilled)
	f.wantTaken(t, "n2")

	f.procs["n1"].Signal(syscall.SIGSTOP)
	before.Exits(runcmd.ExitKilled)
	after.Exits(runcmd.ExitKilled)
}
