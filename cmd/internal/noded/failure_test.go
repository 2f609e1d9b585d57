//go:build e2e

package noded

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/proctest"
)

// pair starts a holder on n1 and a program on n2 that waits for its lock.
func (f *farm) pair(options ...string) (holder, waiter *command) {
	f.t.Helper()
	holder = f.holder("a", "n1", options...)
	holder.reads(f.t, "held")
	waiter = f.holder("b", "n2")
	waiter.reads(f.t, "in")
	return holder, waiter
}

// TestDaemon_KilledIsReplacedUnnoticed: the programs go on with their sessions.
func TestDaemon_KilledIsReplacedUnnoticed(t *testing.T) {
	f := newServersWith(t, steadyExpiry, 1, "n1", "n2").startNodes()
	a, b := f.pair()
	for range 3 {
		f.procs["n1"].End(syscall.SIGKILL)
		time.Sleep(200 * time.Millisecond)
		f.startNode("n1")
		f.awaitNode("n1")
		b.silent(t, pastSteadyExpiry/3)
		a.say(t, "valid")
		if line, _ := a.reads(t, "valid"); line != "valid <nil> safe" {
			t.Error(line)
		}
	}
	a.say(t, "logout")
	a.reads(t, "out")
	b.reads(t, "held")
	f.noneFenced()
}

// TestDaemon_FindsWhatEndedWithoutIt: a program that ends while no daemon runs loses its locks when the
// next one starts, also if another process has its pid by then.
func TestDaemon_FindsWhatEndedWithoutIt(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	for _, reused := range []bool{false, true} {
		a, b := f.pair()
		f.procs["n1"].End(syscall.SIGKILL)
		a.End(syscall.SIGKILL)
		if reused {
			f.editRecord("n1", func(r *programs.Record) { r.PID = os.Getpid() })
		}
		b.silent(t, 500*time.Millisecond)
		f.startNode("n1")
		_, took := b.reads(t, "held")
		t.Logf("granted %v after the start of the daemon", took)
		b.End(syscall.SIGKILL)
	}
	f.noneFenced()
}

// editRecord changes the only record of a node.
func (f *farm) editRecord(node string, change func(*programs.Record)) {
	f.t.Helper()
	files, err := filepath.Glob(filepath.Join(f.runDir(node), programs.RecordDir, "*"))
	if err != nil || len(files) != 1 {
		f.t.Fatal(files, err)
	}
	data, err := os.ReadFile(files[0])
	if err != nil {
		f.t.Fatal(err)
	}
	var r programs.Record
	if err := json.Unmarshal(data, &r); err != nil {
		f.t.Fatal(err)
	}
	change(&r)
	if data, err = json.Marshal(&r); err != nil {
		f.t.Fatal(err)
	}
	if err := os.WriteFile(files[0], data, 0o600); err != nil {
		f.t.Fatal(err)
	}
}

// TestDaemon_GoneForGoodIsADeadMachine: the program knows that its lock is lost before the node is fenced,
// and the next one gets it after the fence.
func TestDaemon_GoneForGoodIsADeadMachine(t *testing.T) {
	f := newExpiringFarm(t, "n1", "n2")
	a, b := f.pair()
	f.procs["n1"].End(syscall.SIGKILL)
	b.reads(t, "held")
	if calls := f.Fenced(); calls != "n1" {
		t.Errorf("fenced: %q", calls)
	}
	a.say(t, "valid")
	if line, _ := a.reads(t, "valid"); !strings.HasPrefix(line, "valid client: ") && !strings.Contains(line, "lost") {
		t.Error(line)
	}
}

// TestMachine_PausedLosesItsLocks: the program wakes first, after another node has its lock, and must not
// believe that it still holds it.
func TestMachine_PausedLosesItsLocks(t *testing.T) {
	f := newExpiringFarm(t, "n1", "n2")
	a, b := f.pair()
	f.procs["n1"].Signal(syscall.SIGSTOP)
	a.Signal(syscall.SIGSTOP)
	b.reads(t, "held")
	a.say(t, "valid")
	a.Signal(syscall.SIGCONT)
	if line, _ := a.reads(t, "valid"); strings.HasPrefix(line, "valid <nil>") {
		t.Error(line)
	}
	f.procs["n1"].Signal(syscall.SIGCONT)
}

// TestDaemon_ServersAway: without the servers the locks are in doubt, and afterwards they are held as
// before.
func TestDaemon_ServersAway(t *testing.T) {
	f := newExpiringFarm(t, "n1", "n2")
	a, b := f.pair()
	f.Procs["lk1"].End(syscall.SIGKILL)
	f.eventually("the lock to be in doubt", func() bool {
		a.say(t, "valid")
		line, _ := a.reads(t, "valid")
		return !strings.HasPrefix(line, "valid <nil>")
	})
	f.StartServer("lk1")
	f.eventually("the lock to be safe again", func() bool {
		a.say(t, "valid")
		line, _ := a.reads(t, "valid")
		return line == "valid <nil> safe"
	})
	b.silent(t, time.Second)
	a.End(syscall.SIGKILL)
	b.reads(t, "held")
	f.noneFenced()
}

// TestSocket_Deleted: programs that are connected go on, and a new one and the status say what is missing. A restart creates the socket.
func TestSocket_Deleted(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	a, b := f.pair()
	if err := os.Remove(filepath.Join(f.runDir("n1"), nodeSocket)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := client.Dial(ctx, client.Config{Socket: f.socketPath("n1")}); err == nil || !strings.Contains(err.Error(), f.socketPath("n1")) {
		t.Errorf("a new program learns: %v", err)
	}
	f.awaitProblem(nodelogin.WaitSocket, nodeSocket)
	b.silent(t, time.Second)
	a.End(syscall.SIGKILL)
	b.reads(t, "held")

	f.procs["n1"].End(syscall.SIGKILL)
	f.startNode("n1")
	f.eventually("the socket", func() bool {
		_, err := os.Stat(f.socketPath("n1"))
		return err == nil
	})
	f.awaitProblem(nodelogin.WaitSocket, "")
	f.noneFenced()
}

// TestDaemon_SecondOneNamesTheFirst and ends.
func TestDaemon_SecondOneNamesTheFirst(t *testing.T) {
	f := newFarm(t, 1, "n1")
	first := f.procs["n1"]
	second := f.startNode("n1")
	<-second.Exited
	if code := second.ProcessState.ExitCode(); code != ExitFailed || !strings.Contains(second.Log.String(), "process "+itoa(first.Process.Pid)) {
		t.Errorf("exit status %d: %s", code, second.Log)
	}
}

// TestKeep_NextProgramTakesOver: the lock stays with the node, and the next program of that name gets it.
func TestKeep_NextProgramTakesOver(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	a, b := f.pair("keep")
	a.End(syscall.SIGKILL)
	b.silent(t, time.Second)
	next := f.holder("c", "n1", "keep")
	next.reads(t, "held")
	next.say(t, "logout")
	next.reads(t, "out")
	b.reads(t, "held")
	f.noneFenced()
}

// TestFence_EndOfTheProgramFailsTheNode, and a logout does not.
func TestFence_EndOfTheProgramFailsTheNode(t *testing.T) {
	f := newExpiringFarm(t, "n1", "n2")
	a, b := f.pair("fence")
	a.say(t, "logout")
	a.reads(t, "out")
	b.reads(t, "held")
	b.End(syscall.SIGKILL)
	f.noneFenced()

	a, b = f.pair("fence")
	a.End(syscall.SIGKILL)
	b.reads(t, "held")
	if calls := f.Fenced(); calls != "n1" {
		t.Errorf("fenced: %q", calls)
	}
}

// TestStop_WaitsForPrograms: a stop while programs need the daemon costs no machine.
func TestStop_WaitsForPrograms(t *testing.T) {
	f := newExpiringFarm(t, "n1", "n2")
	a, b := f.pair()
	node := f.procs["n1"]
	node.Signal(syscall.SIGTERM)
	b.silent(t, pastExpiry)
	f.eventually("the reason in the log", func() bool { return strings.Contains(node.Log.String(), "a["+itoa(a.Process.Pid)+"]") })
	a.End(syscall.SIGKILL)
	b.reads(t, "held")
	<-node.Exited
	if code := node.ProcessState.ExitCode(); code != ExitOK {
		t.Errorf("exit status %d", code)
	}
	f.noneFenced()
}

// TestDoubt_ForgottenLoginOfAProgram: a lock server has forgotten the login of a program, which is
// stopped and cannot say what it holds. Its lock is not given to others before its node is fenced.
func TestDoubt_ForgottenLoginOfAProgram(t *testing.T) {
	proctest.Long(t)
	f := newServersWith(t, "heartbeat_rate = 1.0", 1, "n1", "n2").startNodes()
	data, old := f.Machine("lk1").DataDir, f.Path("old")
	f.Procs["lk1"].Signal(syscall.SIGSTOP) // after a restart n2 would see lost entries too
	if err := os.CopyFS(old, os.DirFS(data)); err != nil {
		t.Fatal(err)
	}
	f.Procs["lk1"].Signal(syscall.SIGCONT)
	a := f.holder("a", "n1")
	a.reads(t, "held")
	a.Signal(syscall.SIGSTOP)

	f.Procs["lk1"].End(syscall.SIGKILL)
	for _, err := range []error{os.RemoveAll(data), os.Rename(old, data), os.RemoveAll(f.runDir("lk1"))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	f.StartServer("lk1")
	b := f.holder("b", "n2")
	b.reads(t, "in")
	b.reads(t, "held")
	if calls := f.Fenced(); calls != "n1" {
		t.Errorf("fenced before the grant: %q", calls)
	}
	a.Signal(syscall.SIGCONT)
	a.say(t, "valid")
	if line, _ := a.reads(t, "valid"); strings.HasPrefix(line, "valid <nil>") {
		t.Error(line)
	}
}

// TestMachine_PausedInTimeNamespace: the clock of a program in a container is behind that of the node
// daemon. An old proof of life must not look new to it.
func TestMachine_PausedInTimeNamespace(t *testing.T) {
	const behind = "--boottime=-100"
	if out, err := exec.Command("unshare", "--time", behind, "true").CombinedOutput(); err != nil {
		proctest.Missing(t, "unshare, and time namespaces (CAP_SYS_ADMIN): %v: %s", err, out)
	}
	f := newExpiringFarm(t, "n1", "n2")
	a := f.start("a", []string{f.socket("n1")}, "unshare", "--time", behind, "program", "a")
	a.reads(t, "held")
	a.say(t, "valid")
	if line, _ := a.reads(t, "valid"); line != "valid <nil> safe" {
		t.Error(line)
	}
	b := f.holder("b", "n2")
	b.reads(t, "in")
	f.procs["n1"].Signal(syscall.SIGSTOP)
	a.Signal(syscall.SIGSTOP)
	b.reads(t, "held")
	a.say(t, "valid")
	a.Signal(syscall.SIGCONT)
	if line, _ := a.reads(t, "valid"); strings.HasPrefix(line, "valid <nil>") {
		t.Error(line)
	}
}
