//go:build e2e

package noded

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// speaker is a script that speaks the line protocol itself. Its input goes to one connection, and the answers to its output.
const speaker = `
connection = socket.socket(socket.AF_UNIX)
connection.connect(os.environ["GULM_SOCKET"])
def answers():
    for answer in connection.makefile():
        say(answer.strip())
threading.Thread(target=answers, daemon=True).start()
for request in sys.stdin.buffer:
    if request == b"reconnect\n":
        connection.close()
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(os.environ["GULM_SOCKET"])
        threading.Thread(target=answers, daemon=True).start()
    else:
        connection.sendall(request)
`

func (p *command) asks(t *testing.T, request, want string) string {
	t.Helper()
	p.say(t, request)
	answer, _ := p.reads(t, "")
	if !strings.HasPrefix(answer, want) {
		t.Fatalf("%.40q is answered with %q, want %q", request, answer, want)
	}
	return answer
}

func (f *farm) awaitWaiters(count uint64) {
	f.t.Helper()
	f.eventually(fmt.Sprint(count, " waiting requests"), func() bool { return f.status().GetWaiters() == count })
}

// shellHelper and nodeHelper return a command that runs a script with the shipped helper.
func shellHelper(t testing.TB, script string) []string {
	return []string{"bash", "-c", "set -euo pipefail; IFS=:; source " + absolute(t, "../../../deploy/examples/gulm_lock.sh") + "\n" + script}
}

func nodeHelper(t testing.TB, script string) []string {
	prelude := fmt.Sprintf("import { withLock } from %q;\n", absolute(t, "../../../deploy/examples/gulm_lock.mjs"))
	return []string{proctest.Need(t, "node"), "--input-type=module", "-e", prelude + script}
}

func (f *farm) startOnN1(argv []string) *command {
	return f.start(filepath.Base(argv[0]), []string{f.socket("n1")}, argv[0], argv[1:]...)
}

func TestLines_ABadLineChangesNothing(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.startHelper(speaker)
	c.asks(t, "release", "error unknown request")
	c.asks(t, "lock --lock %zz", "error the words are not percent-encoded")
	c.asks(t, "lock --wait 1", "failed 125 a request needs --lock")
	c.asks(t, "lock --lock "+strings.Repeat("x", 256), "failed 125 lock")
	c.asks(t, "lock --lock job --slots 0", "failed 125 lock \"job\" in lockspace \"jobs\": 0 slots: want 1 to 100")
	c.asks(t, "lock --lock job --announce=", "failed 125 lock \"job\" in lockspace \"jobs\": the value to announce has 0 bytes: want 1 to 512")
	id := strings.Fields(c.asks(t, "lock --lock job\r", "locked 1 1 "))[3]
	c.asks(t, strings.Repeat("x", 10*line.MaxLength)+" release", "error the line has more than 8192 bytes")
	c.asks(t, "check "+id, "valid")
	c.asks(t, "check "+id[:30], "invalid")
	f.startHelper(speaker).asks(t, "release "+id, "failed 125 only the process that has taken a lock")
	c.say(t, "reconnect")
	c.asks(t, "check "+id, "valid")
	f.wantTaken(t, "n2")
	c.asks(t, "release "+id+" disk%20full", "released")
	c.asks(t, "release "+id, "released")
	c.asks(t, "check "+id, "invalid the lock has been released")
	f.wantRunLine("n1", 1, "result=failed", `reason="disk full"`)
	f.run("n2", "true", "--wait", "0").Exits(0)
}

func TestLines_ARequestIsResumedByItsID(t *testing.T) {
	f := newFarm(t, 1, "n1")
	c := f.startHelper(speaker)
	granted := c.asks(t, "lock --id a --lock job", "locked ")
	f.restartNode("n1")
	c.say(t, "reconnect")
	c.asks(t, "lock --id a --lock job", granted)
	c.asks(t, "lock --id a --lock other", "failed 125 lock \"other\" in lockspace \"jobs\": this process has another request")
	other := f.startHelper(speaker)
	other.asks(t, "lock --id a --lock job --wait 0", "failed 124")
	other.say(t, "lock --id a --lock job")
	other.asks(t, "cancel b", "error a request waits")
	other.asks(t, "cancel a", "failed 125")
	c.asks(t, "cancel a", "released")
	f.run("n1", "true", "--wait", "0").Exits(0)
}

func TestLines_CallersThatNeitherReadNorWriteHarmNoOther(t *testing.T) {
	f := newFarm(t, 1, "n1")
	for _, sent := range []string{"", "P", "lock --lo", strings.Repeat("check 0\n", 1<<20)} {
		conn, err := net.Dial("unix", f.socketPath("n1"))
		f.Must(err)
		defer conn.Close()
		go func() { _, _ = io.WriteString(conn, sent) }() // until the connection is closed
	}
	f.run("n1", "true").Exits(0)
	f.Must(f.procs["n1"].Process.Signal(syscall.SIGTERM))
	f.procs["n1"].Exits(0)
}

func TestLines_AUserWithTooManyConnectionsCanStillRelease(t *testing.T) {
	f := newFarm(t, 1, "n1")
	defer f.limitFiles(256)()
	f.startHelper(`
import resource
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
def ask(request):
    kept.append(socket.socket(socket.AF_UNIX))
    kept[-1].connect(os.environ["GULM_SOCKET"])
    kept[-1].sendall(request.encode() + b"\n")
    return kept[-1].recv(500).decode()
kept = []
grant = ask("lock --lock job").split()[3]
while "needs --lock" in (answer := ask("lock")):
    pass
assert answer.startswith("failed 125") and "connections" in answer, answer
assert (ask("check " + grant), ask("release " + grant)) == ("valid\n", "released\n")
`).Exits(0)
}

func TestLines_AConfinedSocketHasOnlyItsLockspace(t *testing.T) {
	f := newConfinedFarm(t)
	id := strings.Fields(f.startHelper(speaker).asks(t, "lock --lock job --lockspace other", "locked "))[3]
	argv := helperCommand(t, speaker)
	c := f.start("confined", []string{"GULM_SOCKET=" + filepath.Join(f.runDir("n1"), "lockspace-jobs.d", lockspaceSocket)}, argv[0], argv[1:]...)
	if answer := c.asks(t, "lock --lock job --lockspace other --wait 0", "failed 125"); !strings.Contains(answer, line.SocketAdvice) {
		t.Error(answer)
	}
	c.asks(t, "check "+id, "invalid only root and the user")
	c.asks(t, "lock --lock job", "locked ")
	c.asks(t, "check", "valid")
}

// Each kind of caller holds and checks a lock of its own, and waits for a common one.
func TestLines_LocksChecksAndPlacesSurviveRestartsAndAFailover(t *testing.T) {
	f := newFarm(t, 3, "n1", "n2")
	dir := t.TempDir()
	stop, order := filepath.Join(dir, "stop"), filepath.Join(dir, "order")
	holder := f.run("n2", "echo holds; read line")
	holder.reads(t, "holds")
	var all []*command
	for _, argv := range [][]string{
		helperCommand(t, fmt.Sprintf("with gulm_lock('py') as lock:\n say('holds')\n while not os.path.exists(%q): lock.check(); time.sleep(.01)", stop)),
		shellHelper(t, "gulm_lock sh; echo holds; until [[ -e "+stop+" ]]; do gulm_check; sleep 0.01 & wait; done; gulm_unlock"),
		nodeHelper(t, fmt.Sprintf(`const fs = await import("node:fs"), { setTimeout } = await import("node:timers/promises");
await withLock("js", async (lock) => { console.log("holds"); while (!fs.existsSync(%q)) { await lock.check(); await setTimeout(10) } })`, stop)),
	} {
		all = append(all, f.startOnN1(argv))
		all[len(all)-1].reads(t, "holds")
	}
	for i, argv := range [][]string{
		{"gulm_run", "--lock", "job", "--wait", "1h", "sh", "-c", "echo run >>" + order},
		helperCommand(t, fmt.Sprintf("with gulm_lock('job'): print('py', file=open(%q, 'a'), flush=True)", order)),
		shellHelper(t, "gulm_lock job --wait 1h; echo sh >>"+order+"; gulm_unlock"),
		nodeHelper(t, fmt.Sprintf(`await withLock("job", async () => (await import("node:fs")).appendFileSync(%q, "js\n"), ["--wait", "1h"])`, order)),
		oldHelperCommand(t, fmt.Sprintf("with gulm_lock('job'): print('old', file=open(%q, 'a'), flush=True)", order)),
	} {
		all = append(all, f.startOnN1(argv))
		f.awaitWaiters(uint64(i + 1))
	}
	all = append(all, f.run("n2", "echo last >>"+order))
	f.awaitWaiters(6)

	f.restartNode("n1")
	f.Kill(f.Master())
	f.Master()
	f.restartNode("n1")
	holder.say(t, "")
	all[len(all)-1].Exits(0)
	putFile(t, stop, nil)
	for _, c := range all {
		c.Exits(0)
	}
	if got, err := os.ReadFile(order); string(got) != "run\npy\nsh\njs\nold\nlast\n" {
		t.Errorf("the order of the grants is %q, %v", got, err)
	}
	f.noneFenced()
}

func TestLines_AWaiterThatDoesNotResumeIsWithdrawn(t *testing.T) {
	proctest.Long(t)
	f := newFarm(t, 1, "n1", "n2")
	holder := f.run("n2", "echo holds; read line")
	holder.reads(t, "holds")
	f.startHelper(speaker).say(t, "lock --id a --lock job --slots 1")
	f.awaitWaiters(1)
	resuming := f.run("n1", "echo holds")
	f.awaitWaiters(2)
	f.restartNode("n1")
	holder.say(t, "")
	resuming.reads(t, "holds")
	f.WaitLog(f.procs["n1"].Command, `result=skipped reason="not resumed`)
}

func TestLines_AHungDaemonFailsChecksAndLimitedWaits(t *testing.T) {
	proctest.Long(t)
	f := newFarm(t, 1, "n1")
	c := f.startHelper(`
with gulm_lock("py") as lock:
    say("holds")
    input()
    say(fails(lock.check))
    input()
    lock.check()`)
	c.reads(t, "holds")
	shell := f.startOnN1(shellHelper(t, "gulm_lock sh; echo holds; read -r; gulm_check || echo $gulm_answer; read -r; gulm_check; gulm_unlock"))
	shell.reads(t, "holds")
	f.Must(f.procs["n1"].Process.Signal(syscall.SIGSTOP))
	run := f.run("n1", "true", "--wait", "0")
	c.say(t, "")
	shell.say(t, "")
	c.reads(t, "check: lock py: failed 125 no answer")
	shell.reads(t, "invalid no answer")
	run.Exits(runcmd.ExitFailed)
	f.Must(f.procs["n1"].Process.Signal(syscall.SIGCONT))
	f.run("n1", "true", "--wait", "0").Exits(0)
	for _, p := range []*command{c, shell} {
		p.say(t, "")
		p.Exits(0)
	}
}

func TestLines_OneEntryStartsAJobAndOneEndsIt(t *testing.T) {
	const jobs = 20
	f := newFarm(t, 1, "n1")
	on := client.WithConfig(client.Config{Socket: f.socketPath("n1")})
	inGo := func(run func() error) func() {
		return func() {
			for range jobs {
				f.Must(run())
			}
		}
	}
	for name, runAll := range map[string]func(){
		"gulm_run": func() {
			f.startOnN1([]string{"sh", "-ec", fmt.Sprintf("for i in $(seq %d); do gulm_run true; done", jobs)}).Exits(0)
		},
		"waiters": func() {
			f.startHelper(fmt.Sprintf("list(concurrent.futures.ThreadPoolExecutor(4).map(use, ['a'] * %d))", jobs)).Exits(0)
		},
		"RunLocked": inGo(func() error { return client.RunLocked(t.Context(), "a", noWork, on) }),
		"Lead": inGo(func() error {
			return client.Lead(t.Context(), "a", func(context.Context, uint64) error { return nil }, on)
		}),
	} {
		before := f.status().GetCommitIndex()
		runAll()
		// The master writes a few entries of its own meanwhile, and the last logout may be on its way.
		if entries := f.status().GetCommitIndex() - before; entries < 2*jobs-1 || entries >= 2*jobs+jobs/2 {
			t.Errorf("%s: %d jobs cost %d log entries", name, jobs, entries)
		}
	}
}

func TestLines_AnOldDaemonIsNamed(t *testing.T) {
	socket := filepath.Join(t.TempDir(), nodeSocket)
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	defer server.Stop()
	go func() { _ = server.Serve(l) }() // until Stop
	for _, argv := range [][]string{{"gulm_run", "true"}, helperCommand(t, "use('a')"), nodeHelper(t, `await withLock("a", async () => {})`)} {
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Env = append(os.Environ(), "GULM_SOCKET="+socket)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "systemctl restart gulm_noded") {
			t.Errorf("%s: %v: %s", argv[0], err, out)
		}
	}
}

func TestLines_ADeadWaiterDoesNotAskAgain(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	f.run("n2", "echo holds; read line").reads(t, "holds")
	c := f.startHelper(`
connection = socket.socket(socket.AF_UNIX)
connection.connect(os.environ["GULM_SOCKET"])
connection.sendall(b"lock --lock job\n")
input()
if os.fork() == 0:
    say(connection.makefile().readline())
os._exit(0)`)
	f.awaitWaiters(1)
	c.say(t, "")
	c.reads(t, "failed 125")
	f.awaitWaiters(0)
}

func TestLines_OnlyAScriptThatSaysSoHasSucceeded(t *testing.T) {
	f := newFarm(t, 1, "n1")
	const take = " --min-hold 1ms"
	for i, c := range []struct {
		argv []string
		want gulmv1.JobOutcome
	}{
		{shellHelper(t, "gulm_lock 0"+take+"; true; gulm_unlock"), gulmv1.JobOutcome_JOB_OUTCOME_SUCCEEDED},
		{shellHelper(t, "gulm_lock 1"+take+"; trap gulm_unlock EXIT; false"), gulmv1.JobOutcome_JOB_OUTCOME_FAILED},
		{shellHelper(t, "gulm_lock 2"+take+"; gulm_unlock 3"), gulmv1.JobOutcome_JOB_OUTCOME_FAILED},
		{oldHelperCommand(t, "with gulm_lock('3', '--min-hold', '1ms'): raise OSError"), gulmv1.JobOutcome_JOB_OUTCOME_UNKNOWN},
	} {
		f.startOnN1(c.argv).ends(t)
		var last *gulmv1.LastRun
		f.eventually("the last run", func() bool {
			reply, err := f.Admin("lk1").Jobs(t.Context(), &gulmv1.JobsRequest{Name: fmt.Sprint(i)})
			f.Must(err)
			for _, job := range reply.GetJobs() {
				last = job.GetLastRun()
			}
			return last != nil
		})
		if last.GetOutcome() != c.want {
			t.Errorf("script %d: %v, want %v", i, last, c.want)
		}
	}
}
