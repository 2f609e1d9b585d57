//go:build e2e

package noded

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// helperPrelude precedes each script that uses the Python helper.
const helperPrelude = `import asyncio, concurrent.futures, glob, multiprocessing, os, signal, socket, subprocess, sys, threading, time
import gulm_lock as helper
from gulm_lock import gulm_lock
def say(*words): print(*words, flush=True)
def tool(): return helper._Coprocess.get().tool.pid
def fails(call, *args):
    try:
        call(*args)
    except (OSError, subprocess.CalledProcessError) as error:
        return f"{getattr(error, 'returncode', 'check')}: {error}"
    raise AssertionError("it has not failed")
def use(*args):
    with gulm_lock(*args) as lock:
        lock.check()
        return lock
`

func helperCommand(t testing.TB, script string) []string {
	return []string{"env", "PYTHONPATH=" + absolute(t, "../../../deploy/examples"), proctest.Need(t, python), "-Bc", helperPrelude + script}
}

// oldHelperCommand is helperCommand with the helper of release 0.6.0, which starts a listening coprocess.
func oldHelperCommand(t testing.TB, script string) []string {
	argv := helperCommand(t, script)
	argv[1] = "PYTHONPATH=" + absolute(t, "testdata/0.6.0")
	return argv
}

// startHelper starts a script with the Python helper on n1.
func (f *farm) startHelper(script string) *command { return f.startOnN1(helperCommand(f.t, script)) }

func (f *farm) startOldHelper(script string) *command {
	return f.startOnN1(oldHelperCommand(f.t, script))
}

// withBothHelpers runs a test with each of these two.
func withBothHelpers(t *testing.T, test func(t *testing.T, start func(*farm, string) *command)) {
	for name, start := range map[string]func(*farm, string) *command{"present": (*farm).startHelper, "0.6.0": (*farm).startOldHelper} {
		t.Run(name, func(t *testing.T) { test(t, start) })
	}
}

func (f *farm) awaitNoCoprocessSession() {
	f.t.Helper()
	f.eventually("the logout of the idle coprocess", func() bool { return f.session("n1", "python3 coprocess") == nil })
}

func TestHelper_ThreadsAndTasksExcludeEachOther(t *testing.T) {
	f := newFarm(t, 1, "n1")
	f.startHelper(`
shared, inside, tokens = gulm_lock("job"), [], []
def enter(lock):
    assert not inside
    inside.append(lock)
    tokens.append(lock.token)
    lock.check()
def thread(_):
    for _ in range(10):
        with shared as lock:
            enter(lock)
            time.sleep(0.001)
            inside.pop()
async def task():
    for _ in range(10):
        async with shared as lock:
            enter(lock)
            await asyncio.sleep(0.001)
            inside.pop()
async def both():
    await asyncio.gather(*(task() for _ in range(3)), *(asyncio.to_thread(thread, i) for i in range(3)))
asyncio.run(both())
assert len(tokens) == 60 and tokens == sorted(set(tokens)), tokens
children = [pid for path in glob.glob("/proc/self/task/*/children") for pid in open(path).read().split()]
assert not children, children
`).Exits(0)
}

func TestHelper_ThreadsAndWorkersCheck(t *testing.T) {
	withBothHelpers(t, func(t *testing.T, start func(*farm, string) *command) {
		f := newFarm(t, 1, "n1")
		start(f, `
pools = [multiprocessing.get_context(kind).Pool(2) for kind in ("fork", "spawn")]
with gulm_lock("job") as lock, concurrent.futures.ThreadPoolExecutor(4) as threads:
    for check in [threads.submit(lock.check) for _ in range(200)]:
        check.result()
    for pool in pools:
        pool.apply(lock.check)
with gulm_lock("job"):
    for pool in pools:
        assert "has been released" in fails(pool.apply, lock.check)
`).Exits(0)
	})
}

func TestHelper_EachLockHasItsOwnFlags(t *testing.T) {
	withBothHelpers(t, func(t *testing.T, start func(*farm, string) *command) {
		f := newFarm(t, 1, "n1", "n2")
		c := start(f, `
use("job", "--max-time", "3s")
for lease in "10m", "11m", "10m":
    use("job", "--lockspace", "web", "--lease", lease)
use("job", "--lockspace", "web")
use("held", "--min-hold", "1h")
with gulm_lock("job") as lock, gulm_lock("job", "--lockspace", "other"), gulm_lock("a b%\n", "--slots", "2") as first:
    assert (first.slot, use("a b%\n", "--slots", "2").slot) == (1, 2)
    for flags, want in {
        ("--wait", "0"): "124: lock", ("--wait", "0", "-E", "7"): "7: lock", ("--wait", "10ms"): "not obtained within 10ms",
        ("--bogus",): "125: unknown flag", ("--mode", ""): "125: --mode", ("--command-only",): "--command-only", ("true",): "takes no command",
    }.items():
        assert want in (got := fails(use, "job", *flags)), got
    time.sleep(3.5)
    lock.check()
    say("holds")
    input()
say("released")
input()`)
		c.reads(t, "holds")
		f.wantTaken(t, "n2")
		f.run("n2", "true", "--lock", "a b%\n", "--wait", "0").Exits(runcmd.ExitNotObtained)
		c.say(t, "")
		c.reads(t, "released")
		f.awaitFree()
		f.run("n2", "true", "--lock", "held", "--wait", "0").Exits(runcmd.ExitNotObtained)
	})
}

// The cancellations come at growing delays, until some are later than the grant. A lock that one left would stay for its minimum hold.
func TestHelper_CancelledWaitLeavesNoLock(t *testing.T) {
	withBothHelpers(t, func(t *testing.T, start func(*farm, string) *command) {
		f := newFarm(t, 1, "n1")
		start(f, `
async def wait(name, entered):
    async with gulm_lock(name, "--min-hold", "1h"):
        entered.append(name)
async def cancel(name, delay, blocks):
    entered = []
    task = asyncio.create_task(wait(name, entered))
    await asyncio.sleep(0)
    time.sleep(delay) if blocks else await asyncio.sleep(delay)
    task.cancel()
    await asyncio.wait([task])
    if not entered:
        assert task.cancelled()
        use(name)
    return entered
async def main():
    with gulm_lock("taken"):
        waiting = asyncio.create_task(wait("taken", []))
        await asyncio.sleep(0.3)
        waiting.cancel()
        await asyncio.wait([waiting])
    use("taken")
    assert not await cancel("granted", 1, True)
    delay = 0.0002
    while not await cancel(f"racing {delay}", delay, False):
        delay *= 1.15
asyncio.run(main())

signal.signal(signal.SIGALRM, signal.default_int_handler)
with gulm_lock("interrupted"):
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.3)
        use("interrupted", "--min-hold", "1h")
    except KeyboardInterrupt:
        pass
use("interrupted")
`).Exits(0)
	})
}

func TestHelper_ForkedChildReleasesNothing(t *testing.T) {
	withBothHelpers(t, func(t *testing.T, start func(*farm, string) *command) {
		f := newFarm(t, 1, "n1")
		start(f, `
address = hasattr(helper, "_Coprocess") and helper._Coprocess.get().address
with gulm_lock("job") as lock:
    if child := os.fork():
        assert os.waitpid(child, 0)[1] == 0
        lock.check()
if not child:
    lock.check()
    assert "124" in fails(use, "job", "--wait", "0")
    use("own")
if not child and address:
    with address.connect() as parents:
        parents.sendall(b"lock --lock stolen\n")
        assert b"failed 125 only the parent" in parents.recv(200)
`).Exits(0)
	})
}

func TestListen_OnlyAReleaseReleases(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.startOldHelper(`
say("child", subprocess.Popen(["sleep", "1000"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).pid)
say("tool", tool())
use("job")
with helper._Coprocess.get().address.connect() as connection:
    connection.sendall(b"lock --lock job\n")
    assert connection.recv(200).startswith(b"locked ")
    connection.sendall(b"hello\n")
    assert connection.recv(200).startswith(b"error ")
time.sleep(0.5)
say("closed")
input()`)
	child, tool := f.readsPID(c, "child"), f.readsPID(c, "tool")
	c.reads(t, "closed")
	f.wantTaken(t, "n2")
	f.Must(c.Process.Kill())
	f.eventually("the exit of the coprocess", func() bool { return !host.IsRunning(tool) })
	f.wantTaken(t, "n2")
	f.Must(syscall.Kill(child, syscall.SIGKILL))
	f.awaitFree()
}

func TestHelper_OnlyLeavingTheBlockReleases(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.startHelper(`
gulm_lock("forgotten").__enter__().check()
assert "124" in fails(use, "forgotten", "--wait", "0")

beyond_loop = gulm_lock("loop")
asyncio.run(beyond_loop.__aenter__()).check()
asyncio.run(beyond_loop.__aexit__(None, None, None))
use("loop", "--wait", "0")

at_exit = gulm_lock("job")
at_exit.__enter__()
say("child", subprocess.Popen(["sleep", "1000"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).pid)`)
	child := f.readsPID(c, "child")
	c.Exits(0)
	f.wantTaken(t, "n2")
	f.Must(syscall.Kill(child, syscall.SIGKILL))
	f.awaitFree()
}

func TestHelper_DecoratedFunctionRunsUnderTheLock(t *testing.T) {
	f := newFarm(t, 1, "n1")
	f.startHelper(`
def plain(name): return fails(use, name, "--wait", "0")
async def coroutine(name): return plain(name)
def generator(): yield
decorate = gulm_lock("job")
assert "124" in decorate(plain)("job")
assert "124" in asyncio.run(decorate(coroutine)(name="job"))
use("job", "--wait", "0")
try:
    decorate(generator)
    sys.exit("a generator runs without the lock")
except TypeError:
    pass
`).Exits(0)
}

func TestHelper_WaitIgnoresTheDefaultTimeoutOfSockets(t *testing.T) {
	f := newFarm(t, 1, "n1")
	f.startHelper(`
async def wait():
    async with gulm_lock("job"):
        pass
async def main():
    with gulm_lock("job"):
        usual, helper.ANSWER_TIMEOUT = helper.ANSWER_TIMEOUT, 0.01
        waiting = asyncio.create_task(wait())
        await asyncio.sleep(0.5)
        helper.ANSWER_TIMEOUT = usual
    await waiting
socket.setdefaulttimeout(0.01)
asyncio.run(main())
`).Exits(0)
}

func TestHelper_MinimumHoldKeepsNoCgroup(t *testing.T) {
	f, cgroup := newRootFarm(t)
	f.startIn(cgroup, helperCommand(t, `use("job", "--min-hold", "1h")`)...).Exits(0)
	f.wantNoJobs(cgroup)
	f.wantTaken(t, "n2")
}

func TestHelper_ReplacesAKilledCoprocess(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.startOldHelper(`
use("idle")
os.kill(tool(), signal.SIGKILL)
def lose():
    with gulm_lock("job") as lock:
        killed = helper._Coprocess.get().tool
        killed.kill()
        killed.wait()
        assert "gulm_tool has exited" in fails(lock.check)
assert "the lock stays until" in fails(lose)
use("idle")
say("continues")
input()`)
	c.reads(t, "continues")
	f.wantTaken(t, "n2")
	c.say(t, "")
	f.awaitFree()
}

func TestHelper_IdleCoprocessHasNoSession(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.startOldHelper(`
while True:
    with gulm_lock("job"):
        say("holds", tool())
        input()
    say("idle")
    input()`)
	first, _ := c.reads(t, "holds")
	if f.session("n1", "python3 coprocess") == nil {
		t.Error("no session while it holds the lock")
	}
	f.restartNode("n1")
	c.say(t, "")
	c.reads(t, "idle")
	f.awaitNoCoprocessSession()
	f.procs["n1"].End(syscall.SIGTERM)
	f.startNode("n1")
	c.say(t, "")
	c.reads(t, first)
	f.noneFenced()
}

func TestHelper_ReleaseAfterSIGTERMKeepsOnlyThatLock(t *testing.T) {
	withBothHelpers(t, func(t *testing.T, start func(*farm, string) *command) {
		f := newFarm(t, 1, "n1", "n2")
		c := start(f, `
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
def overstay():
    with gulm_lock("job", "--max-time", "100ms"):
        signal.sigwait([signal.SIGTERM])
use("job")
with gulm_lock("other") as other:
    assert "kill of the program has begun" in fails(overstay)
    other.check()
say("refused")
input()`)
		c.reads(t, "refused")
		f.run("n2", "true", "--lock", "other").Exits(0)
		f.awaitFree()
		if host.IsRunning(c.Process.Pid) {
			t.Error("the lock has moved before the caller was killed")
		}
	})
}

func TestHelper_LeaseEndsOnlyACallerThatHasALock(t *testing.T) {
	withBothHelpers(t, func(t *testing.T, start func(*farm, string) *command) {
		f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 6")
		idle := start(f, `
use("job")
say("idle")
input()
use("job")`)
		holder := start(f, `
pool = multiprocessing.get_context("fork").Pool(1, signal.signal, (signal.SIGTERM, signal.SIG_IGN))
say("worker", pool.apply(os.getpid))
use("held")
with gulm_lock("held"):
    say("holds")
    input()`)
		worker := f.readsPID(holder, "worker")
		idle.reads(t, "idle")
		holder.reads(t, "holds")
		f.procs["n1"].End(syscall.SIGKILL)
		f.run("n2", "true", "--lock", "held").Exits(0)
		if host.IsRunning(worker) || host.IsRunning(holder.Process.Pid) {
			t.Error("the caller or its older worker runs after the lock has moved")
		}
		f.startNode("n1")
		idle.say(t, "")
		idle.Exits(0)
	})
}

func TestRun_WaitsInItsCgroup(t *testing.T) {
	f, cgroup := newRootFarm(t)
	dir := t.TempDir()
	current := filepath.Join(dir, "current")
	for _, version := range []string{"old", "new"} {
		f.Must(os.WriteFile(filepath.Join(dir, version), []byte("echo "+version+" $(grep ^0:: /proc/self/cgroup)\n"), 0o755))
	}
	f.Must(os.Symlink("old", current))
	holder := f.run("n2", "echo holds; read line")
	holder.reads(t, "holds")
	startWaiter := func() (waiter *command, place string) {
		waiter = f.startIn(cgroup, "gulm_tool", "run", "--lock", "job", current)
		f.eventually("the waiter's move", func() bool {
			text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", waiter.Process.Pid))
			_, place, _ = strings.Cut(strings.TrimSpace(string(text)), "0::")
			return strings.Contains(place, "/gulm-job-")
		})
		return waiter, place
	}

	killed, _ := startWaiter()
	killed.End(syscall.SIGKILL)
	f.wantNoJobs(cgroup)

	killed, _ = startWaiter()
	f.procs["n1"].End(syscall.SIGKILL)
	killed.End(syscall.SIGKILL)
	f.startNode("n1")
	f.awaitNode("n1")
	f.wantNoJobs(cgroup)

	f.startIn(cgroup, "gulm_tool", "run", "--lock", "job", "--wait", "200ms", "true").Exits(runcmd.ExitNotObtained)
	f.wantNoJobs(cgroup)

	waiter, place := startWaiter()
	f.Must(os.Remove(current))
	f.Must(os.Symlink("new", current))
	holder.say(t, "")
	if line, _ := waiter.reads(t, ""); line != "new 0::"+place {
		t.Errorf("%q, want the new program in %s", line, place)
	}
	f.wantNoJobs(cgroup)
}
