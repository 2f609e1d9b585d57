//go:build e2e

package noded

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// orphanScript leaves a process whose parent exits at once, so that no look at the caller's children finds it.
const orphanScript = `/bin/sleep 1000 </dev/null >/dev/null 2>&1 & echo "child $!"`

// dyingCallers returns commands that take the lock "report" with a shipped example, leave a process behind, print its PID, and
// get SIGTERM.
func dyingCallers(t *testing.T) map[string][]string {
	t.Helper()
	examples, dir := absolute(t, "../../../deploy/examples"), t.TempDir()
	inPython := func(before, within string) []string {
		return []string{proctest.Need(t, python), "-Bc", fmt.Sprintf(`import os, subprocess, sys, time
sys.path.insert(0, %q)
from gulm_lock import gulm_lock
def worker():
    pid = os.fork()
    if pid == 0:
        os.closerange(0, 3)
        time.sleep(1000)
    print("child", pid, flush=True)
%s
with gulm_lock("report"):
    %s
    os.kill(os.getpid(), 15)`, examples, before, within)}
	}
	// The other examples are whole programs, so the work takes the place of something that they call.
	inShell := func(name, prefix string) []string {
		putFile(t, filepath.Join(dir, name), []byte("sleep() { ("+prefix+orphanScript+"); kill -TERM $$; }"))
		return []string{"env", "BASH_ENV=" + filepath.Join(dir, name), "bash", filepath.Join(examples, "gulm_lock.sh")}
	}
	hook := filepath.Join(dir, "hook.cjs")
	putFile(t, hook, fmt.Appendf(nil, `console.log = () => {
  require("node:child_process").execSync(%q, { stdio: "inherit" });
  process.kill(process.pid);
};`, orphanScript))
	return map[string][]string{
		"python":               inPython("", fmt.Sprintf("subprocess.run(%q, shell=True)", orphanScript)),
		"python, forked":       inPython("", "worker()"),
		"python, older worker": inPython("worker()", "pass"),
		"bash":                 inShell("plain", ""),
		"bash, detached":       inShell("detached", "env -i setsid "),
		"node":                 {proctest.Need(t, "node"), "--require", hook, filepath.Join(examples, "gulm_lock.mjs")},
	}
}

// startIn starts a command on n1 in a cgroup.
func (f *farm) startIn(cgroup string, argv ...string) *command {
	args := append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, cgroup}, argv...)
	return f.start("caller", []string{f.socket("n1")}, "sh", args...)
}

// readsPID reads a line with a word and the PID of a process that ends with the test.
func (f *farm) readsPID(c *command, word string) (pid int) {
	f.t.Helper()
	line, _ := c.reads(f.t, word+" ")
	_, err := fmt.Sscanf(line, word+" %d", &pid)
	f.Must(err)
	p, err := proc.Find(pid, 0)
	f.Must(err)
	f.t.Cleanup(func() { _ = p.InJob().Signal(syscall.SIGKILL) })
	return pid
}

func TestExamples_ChildKeepsTheLockAfterSIGTERM(t *testing.T) {
	f, cgroup := newRootFarm(t)
	for name, argv := range dyingCallers(t) {
		t.Log(name)
		c := f.startIn(cgroup, argv...)
		child := f.readsPID(c, "child")
		c.ends(t)
		f.run("n2", "true", "--lock", "report", "--wait", "500ms").Exits(runcmd.ExitNotObtained)
		f.Must(syscall.Kill(child, syscall.SIGKILL))
		f.run("n2", "true", "--lock", "report").Exits(0)
	}
	f.wantNoJobs(cgroup)
}

// overlappingLocks takes two locks, and releases the first one first.
const overlappingLocks = `import os, subprocess, sys
from gulm_lock import gulm_lock
print("worker", subprocess.Popen(["sleep", "1000"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).pid, flush=True)
first, second = gulm_lock("first", "--max-time", "4s"), gulm_lock("second")
first.__enter__()
with second:
    first.__exit__(None, None, None)
    print("first is released", flush=True)
    input()
print("both are released", flush=True)
input()`

func TestCoprocess_ReleasedCallerReturnsToItsCgroup(t *testing.T) {
	f, cgroup := newRootFarm(t)
	c := f.startIn(cgroup, "env", "PYTHONPATH="+absolute(t, "../../../deploy/examples"), proctest.Need(t, python), "-Bc", overlappingLocks)
	worker := f.readsPID(c, "worker")
	c.reads(t, "first is released")
	if text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", worker)); !strings.Contains(string(text), "/gulm-job-") {
		t.Errorf("the older worker is in %q, %v", text, err)
	}
	f.procs["n1"].End(syscall.SIGKILL)
	f.startNode("n1")
	f.run("n2", "sleep 4", "--lock", "first").Exits(0)
	f.run("n2", "true", "--lock", "second", "--wait", "0").Exits(runcmd.ExitNotObtained)

	c.say(t, "")
	c.reads(t, "both are released")
	f.wantNoJobs(cgroup)
	if text, err := os.ReadFile(filepath.Join(cgroup, "cgroup.procs")); len(strings.Fields(string(text))) != 2 || !host.IsRunning(worker) {
		t.Errorf("the caller's cgroup has %q, %v; want it and its worker", text, err)
	}
}

// releaseAboveAJob releases its lock while a job that it has started continues, whose cgroup keeps that of the lock from being removed.
const releaseAboveAJob = `import subprocess
from gulm_lock import gulm_lock
with gulm_lock("outer", "--max-time", "4s"):
    job = subprocess.Popen("gulm_tool run --lock inner -- sh -c 'echo; read line'", shell=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    job.stdout.readline()
print("released", flush=True)
input()
job.communicate(b"\n")
print("status", job.returncode, flush=True)
input()`

func TestCoprocess_ReleaseOutlastsTheDaemonWhileItsCgroupRemains(t *testing.T) {
	f, cgroup := newRootFarm(t)
	c := f.startIn(cgroup, "env", "PYTHONPATH="+absolute(t, "../../../deploy/examples"), proctest.Need(t, python), "-Bc", releaseAboveAJob)
	c.reads(t, "released")
	f.restartNode("n1")
	f.run("n2", "sleep 4", "--lock", "outer").Exits(0)
	c.say(t, "")
	c.reads(t, "status 0")
	f.wantNoJobs(cgroup)
}

// concurrentLocks takes and releases locks in several threads, so that the daemon keeps moving it and its coprocesses.
const concurrentLocks = `import concurrent.futures
from gulm_lock import gulm_lock
def work(thread):
    for _ in range(15):
        with gulm_lock(f"lock {thread}") as lock:
            lock.check()
            assert open("/proc/self/cgroup").read().count("gulm-job-") == 1
list(concurrent.futures.ThreadPoolExecutor(4).map(work, range(4)))
print("done", flush=True)
input()`

func TestCoprocess_ConcurrentLocksOfOneCaller(t *testing.T) {
	f, cgroup := newRootFarm(t)
	c := f.startIn(cgroup, "env", "PYTHONPATH="+absolute(t, "../../../deploy/examples"), proctest.Need(t, python), "-Bc", concurrentLocks)
	c.reads(t, "done")
	f.wantNoJobs(cgroup)
	if log := f.procs["n1"].Log.String(); strings.Contains(log, "job has no cgroup") {
		t.Error(log)
	}
}
