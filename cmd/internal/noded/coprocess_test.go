//go:build e2e

package noded

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// callerScript takes the lock "job" through a coprocess, and then executes the lines of its input.
const callerScript = `
sleep 1000 >&- 2>&- &
older=$!
coproc C { exec gulm_tool run --coprocess --lock job "$@"; }
tool=$!
ask() { echo "$1" >&${C[1]}; read -u ${C[0]} answer; echo "answer $answer"; }
release() { echo release >&${C[1]}; wait $tool; echo "released $?"; }
echo "pids $tool $older"
read -u ${C[0]} line; echo "$line"
while read -r line; do eval "$line"; done`

// shellCaller is a running callerScript. older is a child from before its lock.
type shellCaller struct {
	*command
	f           *farm
	tool, older int
}

func (f *farm) startCaller(flags ...string) *shellCaller {
	f.t.Helper()
	args := append([]string{"-c", callerScript, "caller"}, flags...)
	c := &shellCaller{f: f, command: f.start("caller", []string{f.socket("n1")}, proctest.Need(f.t, "bash"), args...)}
	line, _ := c.reads(f.t, "pids")
	_, err := fmt.Sscanf(line, "pids %d %d", &c.tool, &c.older)
	f.Must(err)
	c.killAtEnd(c.older)
	return c
}

// lockedCaller returns a caller on n1 that has the lock.
func (f *farm) lockedCaller(flags ...string) *shellCaller {
	f.t.Helper()
	c := f.startCaller(flags...)
	if line, _ := c.reads(f.t, "locked "); !strings.HasSuffix(line, " 1") {
		f.t.Errorf("%q, want slot 1", line)
	}
	return c
}

func (c *shellCaller) killAtEnd(pid int) {
	child, err := proc.Find(pid, 0)
	c.f.Must(err)
	c.f.t.Cleanup(func() { _ = child.InJob().Signal(syscall.SIGKILL) })
}

// do executes a line, and waits for a line of output.
func (c *shellCaller) do(line, want string) string {
	c.f.t.Helper()
	c.say(c.f.t, line)
	got, _ := c.reads(c.f.t, want)
	return got
}

// startChild starts a child that ignores SIGTERM.
func (c *shellCaller) startChild() (pid int) {
	c.f.t.Helper()
	_, err := fmt.Sscanf(c.do(`(trap '' TERM; echo child $BASHPID; exec sleep 1000 >&- 2>&-) &`, "child"), "child %d", &pid)
	c.f.Must(err)
	c.killAtEnd(pid)
	return pid
}

func (c *shellCaller) awaitInvalid() {
	c.f.t.Helper()
	c.f.eventually("an invalid lock", func() bool { return strings.HasPrefix(c.do("ask check", "answer"), "answer invalid ") })
}

func (f *farm) awaitFree() {
	f.t.Helper()
	f.run("n2", "true").Exits(0)
}

func TestCoprocess_HoldsUntilItsCallerReleases(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.lockedCaller()
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		f.Must(syscall.Kill(c.tool, s))
	}
	c.do("ask $(printf %0100000d 1)", "answer error unknown request")
	if got := c.do("ask check", "answer"); got != "answer valid" {
		t.Error(got)
	}
	c.do("gulm_tool run --lock job --wait 0 -- true; echo status $?", "status 124")
	f.wantTaken(t, "n2")
	c.do("release", "released 0")
	f.awaitFree()
	f.noneFenced()
}

func TestCoprocess_ChildKeepsTheLockOfADeadCaller(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	const sharePipe = "exec 7>/proc/$$/fd/${C[1]}" // bash would close a duplicate in its children
	for _, death := range []struct{ before, line string }{
		{":", "kill -KILL $$"}, {":", "kill -TERM $$"}, {":", "exit"}, {sharePipe, "kill -KILL $$"},
	} {
		c := f.lockedCaller()
		c.do(death.before+"; echo prepared", "prepared")
		child := c.startChild()
		c.do("sleep 0.5; echo noticed", "noticed") // the node daemon may have to poll for it
		c.say(t, death.line)
		f.eventually("the exit of the coprocess", func() bool { return !host.IsRunning(c.tool) })
		f.wantTaken(t, "n2")
		f.Must(syscall.Kill(child, syscall.SIGKILL))
		f.Must(syscall.Kill(c.older, syscall.SIGKILL))
		f.awaitFree()
	}
}

func TestCoprocess_LivingCallerReleasesBesideItsChildren(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	for _, release := range []string{"release", `in=${C[1]}; exec {in}>&-; wait $tool; echo released $?`} {
		c := f.lockedCaller()
		c.startChild()
		c.do(release, "released 0")
		f.awaitFree()
	}
}

func TestCoprocess_RefusesAWrapper(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	const coprocess = "gulm_tool run --coprocess --lock job"
	for _, wrapped := range []string{"sh -c '" + coprocess + "; exit $?'", "timeout 1h " + coprocess} {
		c := f.start("caller", []string{f.socket("n1")}, "sh", "-c", "exec "+wrapped)
		if status := c.ends(t); status != runcmd.ExitFailed || !strings.Contains(said(c), "looks like a wrapper") {
			t.Errorf("%s: exit status %d: %s", wrapped, status, c.Log)
		}
	}
	// The test itself must not be the caller: the processes of all other tests would be moved into its job.
	f.start("caller", []string{f.socket("n1")}, "sh", "-c", "exec 7<&0 </dev/null; sh -c 'exec "+coprocess+"' <&7 & wait").reads(t, "locked ")
}

func TestCoprocess_KilledToolLeavesTheLockToTheCaller(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.lockedCaller()
	f.Must(syscall.Kill(c.tool, syscall.SIGKILL))
	f.procs["n1"].End(syscall.SIGKILL)
	f.startNode("n1")
	f.eventually("the caller and its child to keep the lock", func() bool { return f.session("n1", "bash coprocess").GetKeepers().GetCount() == 2 })
	f.wantTaken(t, "n2")
	c.say(t, "kill $older; exit")
	f.awaitFree()
}

func TestCoprocess_ClosedPipes(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.lockedCaller()
	c.do(`out=${C[0]}; exec {out}<&-; echo check >&${C[1]}; echo closed`, "closed")
	f.wantTaken(t, "n2")

	waiter := f.start("waiter", []string{f.socket("n2")}, "gulm_tool", "run", "--coprocess", "--lock", "job", "--verbose")
	f.WaitLog(waiter.Command, "waiting")
	f.Must(waiter.stdin.Close())
	if status := waiter.ends(t); status != runcmd.ExitFailed || !strings.Contains(said(waiter), "standard input has ended") {
		t.Errorf("exit status %d: %s", status, waiter.Log)
	}

	c.do("release", "released 125")
	f.WaitLog(c.Command, "cannot answer the calling process")
	f.awaitFree()

	// The caller never learns of this grant, so no hold remains.
	const deaf = `exec 7<&0 </dev/null; gulm_tool run --coprocess --lock job --min-hold 1h <&7 >/dev/full & wait $!; echo status $?`
	f.start("deaf", []string{f.socket("n1")}, "sh", "-c", deaf).reads(t, "status 125")
	f.awaitFree()
}

func TestCoprocess_LeaseEndsOnlyACallerThatStillHasTheLock(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 13")
	stubborn, careful := f.lockedCaller(), f.lockedCaller("--lock", "other")
	child := stubborn.startChild()
	f.Kill("lk1")
	careful.awaitInvalid()
	careful.do("release", "released 125")

	f.eventually("the kill of the caller's child", func() bool { return !host.IsRunning(child) })
	stubborn.ends(t)
	if got := stubborn.ProcessState.String(); got != "signal: terminated" || strings.Count(said(stubborn.command), "gulm_noded: killing") != 1 {
		t.Errorf("%s: %s", got, stubborn.Log)
	}
	if host.IsRunning(stubborn.older) || !host.IsRunning(careful.older) {
		t.Error("a child from before the lock has not shared the fate of its parent")
	}
	careful.do("echo alive", "alive")
}

func TestCoprocess_ReleaseWithoutTheDaemonSparesTheCaller(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 13")
	stubborn, careful := f.lockedCaller(), f.lockedCaller("--lock", "other")
	f.procs["n1"].End(syscall.SIGKILL)
	careful.awaitInvalid()
	careful.do("release", "released 125")
	stubborn.ends(t)
	f.awaitFree()
	f.startNode("n1")
	f.awaitNode("n1")
	careful.do("sleep 0.3; echo alive", "alive")
}

// A process that is stopped misses the heartbeats of its node, which is no silence of the node.
func TestCoprocess_StoppedForLongerThanItsLeaseKeepsTheLock(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 6")
	c := f.lockedCaller()
	f.Must(syscall.Kill(c.tool, syscall.SIGSTOP))
	time.Sleep(7 * time.Second)
	f.Must(syscall.Kill(c.tool, syscall.SIGCONT))
	if got := c.do("ask check", "answer"); got != "answer valid" {
		t.Error(got)
	}
}

func TestCoprocess_MaxTimeKeepsTheLockUntilAllHaveExited(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.lockedCaller("--max-time", "3s")
	child := c.startChild()
	c.ends(t)
	f.wantTaken(t, "n2")
	f.Must(syscall.Kill(child, syscall.SIGKILL))
	f.awaitFree()
}

func TestRun_SlotsWithHoldsAndNesting(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	first := f.run("n1", "echo slot $GULM_SLOT; read line", "--slots", "3")
	first.reads(t, "slot 1")
	second := f.run("n1", "echo slot $GULM_SLOT; gulm_tool run --lock job --slots 3 -- true", "--slots", "3", "--min-hold", "1h")
	second.reads(t, "slot 2")
	second.Exits(runcmd.ExitFailed)
	if line, _ := f.startCaller("--slots", "3").reads(t, "locked "); !strings.HasSuffix(line, " 3") {
		t.Error(line)
	}
	f.run("n2", "true", "--slots", "3", "--wait", "0").Exits(runcmd.ExitNotObtained)
	waiter := f.run("n2", "echo slot $GULM_SLOT; exec sleep 1000", "--slots", "3", "--max-time", "3s")
	f.eventually("the end of the hold", func() bool { return f.endHold() == nil })
	waiter.reads(t, "slot 2")
	f.WaitLog(waiter.Command, `killing the job under lock "job" (slot 2)`)
	f.run("n2", "echo slot ${GULM_SLOT-none}", "--lock", "plain").reads(t, "slot none")
}

// With leases only, the locks of an expired node are not retained.
func TestLeader_IsUnsureDuringTheLeaseOfAFailedNode(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 600")
	f.run("n1", "echo leads; read line", "--announce", "one").reads(t, "leads")
	watcher := f.start("watcher", []string{f.socket("n2")}, "gulm_tool", "leader", "--watch", "job")
	watcher.reads(t, "leader 1 n1 one")
	f.procs["n1"].End(syscall.SIGKILL)
	watcher.reads(t, "unsure")
	f.eventually("an unsure answer", func() bool {
		return f.start("question", []string{f.socket("n2")}, "gulm_tool", "leader", "job").ends(t) == 3
	})
	f.startNode("n1")
	watcher.reads(t, "leader 1 n1 one")
}

func TestLeader_WatcherOutlastsTheSessionOfItsNode(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 6")
	f.run("n1", "echo leads; read line", "--announce", "one").reads(t, "leads")
	watcher := f.start("watcher", []string{f.socket("n1")}, "gulm_tool", "leader", "--watch", "job")
	watcher.reads(t, "leader 1 n1 one")
	f.procs["n1"].End(syscall.SIGKILL)
	watcher.reads(t, "unsure")
	token, _ := f.run("n2", "echo $GULM_TOKEN; read line", "--announce", "two").reads(t, "")
	f.startNode("n1")
	watcher.reads(t, "leader "+token+" n2 two")
}
